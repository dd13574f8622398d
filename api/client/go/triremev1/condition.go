package triremev1

// Condition is a condition of a transaction: a *Compare on keys, or an *ObjectCondition.
type Condition interface {
	AddTo(request *TransactRequest)
}

// AddTo makes it a condition of a transaction.
func (x *Compare) AddTo(request *TransactRequest) {
	request.Compares = append(request.Compares, x)
}

// AddTo makes it a condition of a transaction.
func (x *ObjectCondition) AddTo(request *TransactRequest) {
	request.Conditions = append(request.Conditions, x)
}
