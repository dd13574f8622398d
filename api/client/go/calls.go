package client

import (
	"context"

	pb "trireme/client/triremev1"
)

// Get returns the entry of a key, or nil, and the revision that was read.
func (c *Client) Get(ctx context.Context, key string) (*pb.Entry, uint64, error) {
	response, err := read[pb.GetResponse](ctx, c, "Store/Get", &pb.GetRequest{Key: []byte(key)})
	return response.GetEntry(), response.GetRevision(), err
}

// Put writes a key, and returns the revision. Use Txn for a condition or a lease.
func (c *Client) Put(ctx context.Context, key string, value []byte) (uint64, error) {
	put := &pb.Op_Put{Put: &pb.PutOp{Key: []byte(key), Value: value}}
	response, err := c.Txn(ctx, &pb.TxnRequest{Then: []*pb.Op{{Op: put}}})
	return response.GetRevision(), err
}

// Delete deletes a key, if it exists.
func (c *Client) Delete(ctx context.Context, key string) error {
	deletion := &pb.Op_Delete{Delete: &pb.DeleteOp{Keys: &pb.KeyRange{Start: []byte(key)}}}
	_, err := c.Txn(ctx, &pb.TxnRequest{Then: []*pb.Op{{Op: deletion}}})
	return err
}

// Txn runs a transaction.
func (c *Client) Txn(ctx context.Context, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	return write[pb.TxnResponse](ctx, c, "Store/Txn", request)
}

// GrantLease creates a lease.
func (c *Client) GrantLease(ctx context.Context, request *pb.GrantLeaseRequest) (*pb.Lease, error) {
	return write[pb.Lease](ctx, c, "Store/GrantLease", request)
}

// RenewLease gives a lease its full time again.
func (c *Client) RenewLease(ctx context.Context, request *pb.LeaseRef) (*pb.Lease, error) {
	return read[pb.Lease](ctx, c, "Store/RenewLease", request)
}

// GetLease returns the time that a lease has left.
func (c *Client) GetLease(ctx context.Context, request *pb.LeaseRef) (*pb.Lease, error) {
	return read[pb.Lease](ctx, c, "Store/GetLease", request)
}

// RevokeLease ends a lease and deletes its keys.
func (c *Client) RevokeLease(ctx context.Context, request *pb.LeaseRef) (*pb.RevokeLeaseResponse, error) {
	return write[pb.RevokeLeaseResponse](ctx, c, "Store/RevokeLease", request)
}

// Discover lists the resources that the cluster serves.
func (c *Client) Discover(ctx context.Context, request *pb.DiscoverRequest) (*pb.DiscoverResponse, error) {
	return read[pb.DiscoverResponse](ctx, c, "Objects/Discover", request)
}

// GetObject reads an object.
func (c *Client) GetObject(ctx context.Context, request *pb.GetObjectRequest) (*pb.Object, error) {
	return read[pb.Object](ctx, c, "Objects/Get", request)
}

// ListObjects reads one page of a list.
func (c *Client) ListObjects(ctx context.Context, request *pb.ListObjectsRequest) (*pb.ObjectList, error) {
	return read[pb.ObjectList](ctx, c, "Objects/List", request)
}

// CreateObject creates an object.
func (c *Client) CreateObject(ctx context.Context, request *pb.WriteObjectRequest) (*pb.Object, error) {
	return write[pb.Object](ctx, c, "Objects/Create", request)
}

// UpdateObject replaces an object.
func (c *Client) UpdateObject(ctx context.Context, request *pb.WriteObjectRequest) (*pb.Object, error) {
	return write[pb.Object](ctx, c, "Objects/Update", request)
}

// PatchObject patches or applies an object.
func (c *Client) PatchObject(ctx context.Context, request *pb.PatchObjectRequest) (*pb.Object, error) {
	return write[pb.Object](ctx, c, "Objects/Patch", request)
}

// DeleteObject deletes an object.
func (c *Client) DeleteObject(ctx context.Context, request *pb.DeleteObjectRequest) (*pb.Object, error) {
	return write[pb.Object](ctx, c, "Objects/Delete", request)
}

// DeleteCollection deletes the objects that the selectors match.
func (c *Client) DeleteCollection(ctx context.Context, request *pb.DeleteCollectionRequest) (*pb.DeleteCollectionResponse, error) {
	return write[pb.DeleteCollectionResponse](ctx, c, "Objects/DeleteCollection", request)
}
