package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "trireme/client/triremev1"
)

// The one stream that ends by itself.
const listMethod = "Store/List"

// resume opens a stream again until consume returns nil or a lasting error. consume keeps the position in the request.
func (c *Client) resume(ctx context.Context, method string, request any, consume func(grpc.ClientStream) error) error {
	trust := trustCheck{masters: len(c.config.Masters)}
	hasJustRenewed := false
	wasSent := false
	for {
		attempt, conn, err := c.prepare(ctx)
		if err != nil {
			return err
		}
		attempt, end := context.WithCancel(attempt)
		go c.failover.cancelWhenLeft(attempt, conn, end)
		var trailer metadata.MD
		stream, err := conn.NewStream(attempt, &grpc.StreamDesc{ServerStreams: true}, "/trireme.v1."+method)
		if err == nil {
			err = stream.SendMsg(request)
		}
		if err == nil {
			if err = consume(stream); err != nil {
				trailer = stream.Trailer()
			}
		}
		wasLeft := attempt.Err() != nil
		end()
		c.failover.release(conn)
		wasSent = wasSent || stream != nil

		if err != nil && hasEnded(ctx) {
			err = contextError(ctx, err)
			if method == listMethod && ctx.Err() == context.DeadlineExceeded && !wasSent {
				return fmt.Errorf("%w: %w", ErrNotSent, err)
			}
			return err
		}
		if hasJustRenewed = !hasJustRenewed && c.renewIdentity(conn, err); hasJustRenewed {
			continue
		}
		if err == nil || !errors.Is(err, io.EOF) && !isTransient(err, trailer) {
			return err
		}
		if !isThrottled(trailer) {
			c.failover.failOver(conn, err)
		}
		if err := trust.record(conn, stream != nil); err != nil {
			return err
		}
		if !wasLeft {
			pause(ctx)
		}
	}
}

func withPrefix(prefix string) *pb.KeyRange {
	return &pb.KeyRange{Start: []byte(prefix), End: &pb.KeyRange_Prefix{Prefix: true}}
}

// List returns the entries with a prefix, and their revision.
func (c *Client) List(ctx context.Context, prefix string) (entries []*pb.Entry, revision uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	return c.list(ctx, prefix)
}

func (c *Client) list(ctx context.Context, prefix string) (entries []*pb.Entry, revision uint64, err error) {
	if hasEnded(ctx) {
		return nil, 0, contextError(ctx, nil)
	}
	request := &pb.ListRequest{Keys: withPrefix(prefix)}
	err = c.resume(ctx, listMethod, request, func(stream grpc.ClientStream) error {
		for {
			var page pb.ListResponse
			if err := stream.RecvMsg(&page); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			entries = append(entries, page.Entries...)
			revision = page.Revision
			if len(entries) > 0 {
				request.Keys = restOfPrefix(prefix, entries[len(entries)-1].Key)
			}
			request.Freshness = &pb.Freshness{Level: &pb.Freshness_Exact{Exact: revision}}
		}
	})
	if request.Freshness != nil && status.Code(err) == codes.OutOfRange {
		// Its revision was compacted while it moved to another master.
		return c.list(ctx, prefix)
	}
	return entries, revision, err
}

// restOfPrefix returns the keys with a prefix that come after one of them.
func restOfPrefix(prefix string, last []byte) *pb.KeyRange {
	rest := &pb.KeyRange{Start: append(slices.Clone(last), 0), End: &pb.KeyRange_ToLast{ToLast: true}}
	for end := []byte(prefix); len(end) > 0; end = end[:len(end)-1] {
		if end[len(end)-1]++; end[len(end)-1] != 0 {
			rest.End = &pb.KeyRange_Before{Before: end}
			break
		}
	}
	return rest
}

// Watch yields each change after a revision once. An error ends it: OutOfRange if the revision is compacted.
func (c *Client) Watch(ctx context.Context, prefix string, after uint64) iter.Seq2[*pb.Event, error] {
	return c.watch(ctx, withPrefix(prefix), after)
}

// WatchKey is Watch for one key.
func (c *Client) WatchKey(ctx context.Context, key string, after uint64) iter.Seq2[*pb.Event, error] {
	return c.watch(ctx, &pb.KeyRange{Start: []byte(key)}, after)
}

func (c *Client) watch(ctx context.Context, keys *pb.KeyRange, after uint64) iter.Seq2[*pb.Event, error] {
	return func(yield func(*pb.Event, error) bool) {
		err := c.watchRevisions(ctx, keys, after, func(events []*pb.Event) bool {
			for _, event := range events {
				if !yield(event, nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// watchRevisions passes on events in batches of whole revisions, until consume returns false.
func (c *Client) watchRevisions(ctx context.Context, keys *pb.KeyRange, after uint64, consume func([]*pb.Event) bool) error {
	request := &pb.WatchRequest{Keys: keys, After: proto.Uint64(after)}
	return c.resume(ctx, "Store/Watch", request, func(stream grpc.ClientStream) error {
		// A revision is held back until it is whole: a new stream would repeat it from its beginning.
		var held []*pb.Event
		for {
			var message pb.WatchResponse
			if err := stream.RecvMsg(&message); err != nil {
				return err
			}
			held = append(held, message.Events...)
			*request.After = max(*request.After, message.Progress)
			whole := 0
			for whole < len(held) && held[whole].Entry.GetModRevision() <= *request.After {
				whole++
			}
			if !consume(held[:whole]) {
				return nil
			}
			held = held[whole:]
		}
	})
}

// WatchObjects yields each change after the request's version once. Without a version all objects come first, and one
// BOOKMARK ends them. An error ends the watch.
func (c *Client) WatchObjects(ctx context.Context, request *pb.WatchObjectsRequest) iter.Seq2[*pb.ObjectEvent, error] {
	return func(yield func(*pb.ObjectEvent, error) bool) {
		request := proto.Clone(request).(*pb.WatchObjectsRequest)
		request.ResourceVersion = cmp.Or(request.ResourceVersion, "0")
		err := c.resume(ctx, "Objects/Watch", request, func(stream grpc.ClientStream) error {
			// Initial objects are held back until they are all there: their versions may be too old to resume from.
			var held []*pb.ObjectEvent
			for {
				event := new(pb.ObjectEvent)
				if err := stream.RecvMsg(event); err != nil {
					return err
				}
				isInitial := request.ResourceVersion == "0"
				isBookmark := event.Type == pb.ObjectEvent_BOOKMARK
				if isInitial || !isBookmark {
					held = append(held, event)
				}
				if isInitial && !isBookmark {
					continue
				}
				request.ResourceVersion = event.Object.GetResourceVersion()
				for ; len(held) > 0; held = held[1:] {
					if !yield(held[0], nil) {
						return nil
					}
				}
			}
		})
		if err != nil {
			yield(nil, err)
		}
	}
}
