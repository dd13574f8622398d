package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "trireme/client/triremev1"
)

// The one stream that ends by itself.
const listMethod = "Store/List"

// trailerKeeper reads the trailer when the stream ends. gRPC allows that no earlier, and a consumer can fail before.
type trailerKeeper struct {
	grpc.ClientStream
	trailer *metadata.MD
}

func (s trailerKeeper) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if err != nil {
		*s.trailer = s.Trailer()
	}
	return err
}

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
			err = consume(trailerKeeper{stream, &trailer})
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
			return refusal(method, err, trailer)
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

// Watch yields each change after a revision once. An error ends it: OutOfRange if the revision is compacted.
func (c *Client) Watch(ctx context.Context, prefix string, after uint64) iter.Seq2[*pb.Event, error] {
	return c.WatchRange(ctx, &pb.WatchRequest{Keys: Prefix(prefix), After: &after})
}

// WatchKey is Watch for one key.
func (c *Client) WatchKey(ctx context.Context, key string, after uint64) iter.Seq2[*pb.Event, error] {
	return c.WatchRange(ctx, &pb.WatchRequest{Keys: Key(key), After: &after})
}

// WatchRange is Watch with all options, such as WithPrevious. Without After, it begins when the iteration does.
func (c *Client) WatchRange(ctx context.Context, request *pb.WatchRequest) iter.Seq2[*pb.Event, error] {
	return func(yield func(*pb.Event, error) bool) {
		err := c.watchRequest(ctx, proto.Clone(request).(*pb.WatchRequest), func(events []*pb.Event) bool {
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
	return c.watchRequest(ctx, &pb.WatchRequest{Keys: keys, After: &after}, consume)
}

// watchRequest keeps its position in the request.
func (c *Client) watchRequest(ctx context.Context, request *pb.WatchRequest, consume func([]*pb.Event) bool) error {
	return c.resume(ctx, "Store/Watch", request, func(stream grpc.ClientStream) error {
		// A revision is held back until it is whole: a new stream would repeat it from its beginning.
		var held []*pb.Event
		for {
			var message pb.WatchResponse
			if err := stream.RecvMsg(&message); err != nil {
				return err
			}
			if request.Initial && !message.Initial {
				return unsupportedError("a watch with initial entries")
			}
			if held = append(held, message.Events...); request.Initial && message.Progress == 0 {
				continue
			}
			request.Initial = false
			request.After = proto.Uint64(max(request.GetAfter(), message.Progress))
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

// Backup yields the chunks of a backup. It cannot move to another master once it has begun: an error then ends it.
func (c *Client) Backup(ctx context.Context, request *pb.BackupRequest) iter.Seq2[*pb.BackupChunk, error] {
	return func(yield func(*pb.BackupChunk, error) bool) {
		var interruption error
		err := c.resume(ctx, "Maintenance/Backup", request, func(stream grpc.ClientStream) error {
			for hasBegun := false; ; hasBegun = true {
				chunk := new(pb.BackupChunk)
				if err := stream.RecvMsg(chunk); err != nil && !hasBegun {
					return err
				} else if err != nil {
					interruption = fmt.Errorf("the backup is incomplete: %w", err)
					return nil
				}
				if !yield(chunk, nil) || chunk.Total != nil {
					return nil
				}
			}
		})
		if err := cmp.Or(err, interruption); err != nil {
			yield(nil, err)
		}
	}
}
