package client

import (
	pb "trireme/client/triremev1"
)

// Ref names an object, or with an empty name a collection: Ref("apps/v1", "deployments", "default", "web").
func Ref(apiVersion, resource, namespace, name string) *pb.ObjectRef {
	return &pb.ObjectRef{ApiVersion: apiVersion, Resource: resource, Namespace: namespace, Name: name}
}

// StatusOf names the status of an object.
func StatusOf(object *pb.ObjectRef) *pb.ObjectRef {
	status := Ref(object.ApiVersion, object.Resource, object.Namespace, object.Name)
	status.Subresource = "status"
	return status
}

// Key is the range of one key.
func Key(key string) *pb.KeyRange { return &pb.KeyRange{Start: []byte(key)} }

// Prefix is the range of the keys with a prefix.
func Prefix(prefix string) *pb.KeyRange {
	return &pb.KeyRange{Start: []byte(prefix), End: &pb.KeyRange_Prefix{Prefix: true}}
}

// KeyValue is the condition that a key has a value.
func KeyValue(key string, value []byte) *pb.Compare {
	return &pb.Compare{Keys: Key(key), Operand: &pb.Compare_Value{Value: value}}
}

// KeyRevision is the condition that a key was last written at a revision. A missing key has 0.
func KeyRevision(key string, modRevision uint64) *pb.Compare {
	return &pb.Compare{Keys: Key(key), Operand: &pb.Compare_ModRevision{ModRevision: int64(modRevision)}}
}

// KeyAbsent is the condition that a key does not exist.
func KeyAbsent(key string) *pb.Compare { return KeyRevision(key, 0) }

// ObjectVersion is the condition that an object exists with a resource version.
func ObjectVersion(target *pb.ObjectRef, resourceVersion string) *pb.ObjectCondition {
	return &pb.ObjectCondition{Target: target, Expect: &pb.ObjectCondition_ResourceVersion{ResourceVersion: resourceVersion}}
}

// ObjectUID is the condition that an object exists with a UID.
func ObjectUID(target *pb.ObjectRef, uid string) *pb.ObjectCondition {
	return &pb.ObjectCondition{Target: target, Expect: &pb.ObjectCondition_Uid{Uid: uid}}
}

// ObjectAbsent is the condition that an object does not exist.
func ObjectAbsent(target *pb.ObjectRef) *pb.ObjectCondition {
	return &pb.ObjectCondition{Target: target, Expect: &pb.ObjectCondition_Absent{Absent: true}}
}

// PutKey is a write for Transact. Set further options in the result, such as GetPut().Lease.
func PutKey(key string, value []byte) *pb.Write {
	return &pb.Write{Write: &pb.Write_Put{Put: &pb.PutOp{Key: []byte(key), Value: value}}}
}

// DeleteKey is a write for Transact.
func DeleteKey(key string) *pb.Write {
	return &pb.Write{Write: &pb.Write_DeleteKeys{DeleteKeys: &pb.DeleteOp{Keys: Key(key)}}}
}

// DeletePrefix is a write for Transact that deletes all keys with a prefix.
func DeletePrefix(prefix string) *pb.Write {
	return &pb.Write{Write: &pb.Write_DeleteKeys{DeleteKeys: &pb.DeleteOp{Keys: Prefix(prefix)}}}
}

// Create is a write for Transact that creates an object.
func Create(target *pb.ObjectRef, json []byte) *pb.Write {
	return &pb.Write{Write: &pb.Write_Create{Create: &pb.WriteObjectRequest{Target: target, Json: json}}}
}

// Update is a write for Transact that replaces an object.
func Update(target *pb.ObjectRef, json []byte) *pb.Write {
	return &pb.Write{Write: &pb.Write_Update{Update: &pb.WriteObjectRequest{Target: target, Json: json}}}
}

// Patch is a write for Transact with a merge patch.
func Patch(target *pb.ObjectRef, patch []byte) *pb.Write {
	return &pb.Write{Write: &pb.Write_Patch{Patch: &pb.PatchObjectRequest{Target: target, Patch: patch}}}
}

// Apply is a write for Transact with a server-side apply. Set GetPatch().Force to take fields from other managers.
func Apply(target *pb.ObjectRef, fieldManager string, json []byte) *pb.Write {
	write := Patch(target, json)
	write.GetPatch().Type = pb.PatchObjectRequest_APPLY
	write.GetPatch().Options = &pb.WriteOptions{FieldManager: fieldManager}
	return write
}

// Delete is a write for Transact that deletes an object.
func Delete(target *pb.ObjectRef) *pb.Write {
	return &pb.Write{Write: &pb.Write_Delete{Delete: &pb.DeleteObjectRequest{Target: target}}}
}

// OpGet is an operation for Txn that reads a range. A limit of 0 reads all of it.
func OpGet(keys *pb.KeyRange, limit uint64) *pb.Op {
	return &pb.Op{Op: &pb.Op_Range{Range: &pb.RangeOp{Keys: keys, Limit: limit}}}
}

// OpPut is an operation for Txn. A lease of 0 is none.
func OpPut(key string, value []byte, lease int64) *pb.Op {
	return &pb.Op{Op: &pb.Op_Put{Put: &pb.PutOp{Key: []byte(key), Value: value, Lease: lease}}}
}

// OpDelete is an operation for Txn.
func OpDelete(keys *pb.KeyRange) *pb.Op {
	return &pb.Op{Op: &pb.Op_Delete{Delete: &pb.DeleteOp{Keys: keys}}}
}

// OpTxn is a transaction within a Txn.
func OpTxn(txn *pb.TxnRequest) *pb.Op { return &pb.Op{Op: &pb.Op_Txn{Txn: txn}} }
