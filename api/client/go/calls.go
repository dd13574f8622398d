package client

import (
	"context"
	"errors"
	"math"
	"path"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "trireme/client/triremev1"
)

// The calls that change nothing, apart from a lease's time.
var reads = []string{"Get", "List", "GetLease", "RenewLease", "History", "Discover", "Status", "Authority", "ListRevocations", "Hash"}

// Call makes any call of trireme.v1 that is no stream, such as "Cluster/Status", with failover and retries.
func (c *Client) Call(ctx context.Context, method string, request, response proto.Message) (err error) {
	in := &invocation{method: method, request: request}
	if !slices.Contains(reads, path.Base(method)) {
		if in, err = newWrite(ctx, method, request); err != nil {
			return err
		}
	}
	in.newResponse = func() any { return response.ProtoReflect().New().Interface() }
	winner, err := c.invoke(ctx, in)
	if err == nil {
		proto.Reset(response)
		proto.Merge(response, winner.(proto.Message))
	}
	return err
}

// Get returns the entry of a key, or nil, and the revision that was read.
func (c *Client) Get(ctx context.Context, key string) (*pb.Entry, uint64, error) {
	response, err := c.GetEntry(ctx, &pb.GetRequest{Key: []byte(key)})
	return response.GetEntry(), response.GetRevision(), err
}

// GetEntry is Get with all options, such as a freshness.
func (c *Client) GetEntry(ctx context.Context, request *pb.GetRequest) (*pb.GetResponse, error) {
	return read[pb.GetResponse](ctx, c, "Store/Get", request)
}

// Put writes a key, and returns the revision. Use Txn for a condition or a lease.
func (c *Client) Put(ctx context.Context, key string, value []byte) (uint64, error) {
	response, err := c.Txn(ctx, &pb.TxnRequest{Then: []*pb.Op{OpPut(key, value, 0)}})
	return response.GetRevision(), err
}

// PutWithTTL is Put for a key that is deleted after a time, which is rounded up to seconds. It gets a lease of its own.
func (c *Client) PutWithTTL(ctx context.Context, key string, value []byte, ttl time.Duration) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	op := OpPut(key, value, 0)
	put, err := newWrite(ctx, "Store/Txn", &pb.TxnRequest{Then: []*pb.Op{op}})
	if err != nil {
		return 0, err
	}

	// The grant's id follows from the put's, so that a resend gets the same lease, and is the same request.
	request := &pb.GrantLeaseRequest{TtlSeconds: int64(math.Ceil(ttl.Seconds()))}
	grant := &invocation{method: "Store/GrantLease", request: request, id: put.id + "/lease", mayBeResend: put.mayBeResend}
	lease, err := call[pb.Lease](ctx, c, grant)
	var unknown *OutcomeUnknownError
	switch {
	case errors.As(err, &unknown) && put.mayBeResend:
		return 0, &OutcomeUnknownError{RequestID: put.id, Err: unknown.Err}
	case unknown != nil:
		return 0, unknown.Err
	case err != nil:
		return 0, err
	}

	op.GetPut().Lease = lease.Id
	response, err := call[pb.TxnResponse](ctx, c, put)
	return response.GetRevision(), err
}

// Delete deletes a key, if it exists.
func (c *Client) Delete(ctx context.Context, key string) error {
	_, err := c.Txn(ctx, &pb.TxnRequest{Then: []*pb.Op{OpDelete(Key(key))}})
	return err
}

// Txn runs a transaction of keys. For objects, use Transact.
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

// History reads one page of the past changes of objects.
func (c *Client) History(ctx context.Context, request *pb.HistoryRequest) (*pb.HistoryPage, error) {
	return read[pb.HistoryPage](ctx, c, "Objects/History", request)
}

// PurgeHistory drops the past of one object for good.
func (c *Client) PurgeHistory(ctx context.Context, request *pb.HistorySelector) (*pb.PurgeHistoryResponse, error) {
	return write[pb.PurgeHistoryResponse](ctx, c, "Objects/PurgeHistory", request)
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
