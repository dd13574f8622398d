package client

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "trireme/client/triremev1"
)

// Leader returns the entry of an election's leader or a lock's holder, or nil. Its CreateRevision is the fencing token.
func (c *Client) Leader(ctx context.Context, name string) (*pb.Entry, error) {
	candidates, _, err := c.List(ctx, name+"/")
	if err != nil {
		return nil, err
	}
	return oldest(candidates), nil
}

// Observe yields what Leader returns, and then each change of it. A slow reader may miss a leader. An error ends it.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[*pb.Entry, error] {
	return func(yield func(*pb.Entry, error) bool) {
		var last *pb.Entry
		hasReported := false
		report := func(leader *pb.Entry) bool {
			if hasReported && proto.Equal(leader, last) {
				return true
			}
			hasReported = true
			last = leader
			return yield(leader, nil)
		}

		err := c.followOldest(ctx, name+"/", report)
		for status.Code(err) == codes.OutOfRange {
			err = c.followOldest(ctx, name+"/", report)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// followOldest reports the oldest entry with a prefix after each batch of changes, until report returns false.
func (c *Client) followOldest(ctx context.Context, prefix string, report func(*pb.Entry) bool) error {
	candidates, revision, err := c.list(ctx, prefix)
	if err != nil || !report(oldest(candidates)) {
		return err
	}
	return c.watchRevisions(ctx, Prefix(prefix), revision, func(events []*pb.Event) bool {
		for _, event := range events {
			candidates = slices.DeleteFunc(candidates, func(entry *pb.Entry) bool { return bytes.Equal(entry.Key, event.Entry.GetKey()) })
			if event.Kind == pb.Event_PUT {
				candidates = append(candidates, event.Entry)
			}
		}
		return report(oldest(candidates))
	})
}

func oldest(entries []*pb.Entry) *pb.Entry {
	if len(entries) == 0 {
		return nil
	}
	return slices.MinFunc(entries, func(a, b *pb.Entry) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
}
