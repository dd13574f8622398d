package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "trireme/client/triremev1"
)

// List returns the entries with a prefix, and their revision.
func (c *Client) List(ctx context.Context, prefix string) (entries []*pb.Entry, revision uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	return c.list(ctx, prefix)
}

// ListLevel returns one level below a prefix: its entries, and the prefixes of the next level.
func (c *Client) ListLevel(ctx context.Context, prefix, separator string) (*pb.ListResponse, error) {
	return c.ListRange(ctx, &pb.ListRequest{Keys: Prefix(prefix), Separator: []byte(separator)})
}

// ListRange is List with all options, such as a limit, KeysOnly or a freshness. It joins all pages into one.
func (c *Client) ListRange(ctx context.Context, request *pb.ListRequest) (*pb.ListResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	return c.listRange(ctx, request)
}

// list waits through any outage.
func (c *Client) list(ctx context.Context, prefix string) (entries []*pb.Entry, revision uint64, err error) {
	response, err := c.listRange(ctx, &pb.ListRequest{Keys: Prefix(prefix)})
	return response.GetEntries(), response.GetRevision(), err
}

func (c *Client) listRange(ctx context.Context, original *pb.ListRequest) (*pb.ListResponse, error) {
	if hasEnded(ctx) {
		return nil, contextError(ctx, nil)
	}
	// Only a plain list goes on where it was interrupted. The others begin again.
	canContinue := original.Keys.GetPrefix() && original.Limit == 0 && len(original.Separator) == 0
	request := proto.Clone(original).(*pb.ListRequest)
	whole := new(pb.ListResponse)
	err := c.resume(ctx, listMethod, request, func(stream grpc.ClientStream) error {
		if !canContinue {
			whole.Reset()
		}
		for {
			var page pb.ListResponse
			if err := stream.RecvMsg(&page); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			whole.Entries = append(whole.Entries, page.Entries...)
			whole.Prefixes = append(whole.Prefixes, page.Prefixes...)
			whole.Revision = page.Revision
			whole.More = page.More
			if canContinue && len(whole.Entries) > 0 {
				request.Keys = restOfPrefix(original.Keys.Start, whole.Entries[len(whole.Entries)-1].Key)
				request.Freshness = &pb.Freshness{Level: &pb.Freshness_Exact{Exact: whole.Revision}}
			}
		}
	})

	isTooDeep := func(entry *pb.Entry) bool {
		return bytes.Contains(bytes.TrimPrefix(entry.Key, original.Keys.GetStart()), original.Separator)
	}
	switch {
	case canContinue && len(whole.Entries) > 0 && status.Code(err) == codes.OutOfRange:
		// Its revision was compacted while it moved to another master.
		return c.listRange(ctx, original)
	case err != nil:
		return nil, err
	case len(original.Separator) > 0 && slices.ContainsFunc(whole.Entries, isTooDeep):
		return nil, unsupportedError("a list of one level")
	}
	return whole, nil
}

// restOfPrefix returns the keys with a prefix that come after one of them.
func restOfPrefix(prefix, last []byte) *pb.KeyRange {
	rest := &pb.KeyRange{Start: append(slices.Clone(last), 0), End: &pb.KeyRange_ToLast{ToLast: true}}
	for end := slices.Clone(prefix); len(end) > 0; end = end[:len(end)-1] {
		if end[len(end)-1]++; end[len(end)-1] != 0 {
			rest.End = &pb.KeyRange_Before{Before: end}
			break
		}
	}
	return rest
}
