package client

import (
	"context"
	"encoding/json"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "trireme/client/triremev1"
)

// source is the stream that a mirror follows.
type source[T any] struct {
	method string
	// request asks for the changes after a revision, or with nil for the whole content first.
	request func(after *uint64, reportAt, lineage uint64) proto.Message
	// read passes on whole transactions, their revision and their lineage, until either fails. A nil value is a deletion.
	read  func(stream grpc.ClientStream, isInitial bool, apply func(map[string]*T, uint64, uint64) error) error
	equal func(a, b *T) bool
}

// Mirror returns a local copy of the entries with a prefix, once it has the present ones. The context bounds only this call.
func (c *Client) Mirror(ctx context.Context, prefix string) (*Mirror[pb.Entry], error) {
	return startMirror(ctx, c, source[pb.Entry]{
		method: "Store/Watch",
		request: func(after *uint64, reportAt, lineage uint64) proto.Message {
			return &pb.WatchRequest{Keys: Prefix(prefix), After: after, Initial: after == nil, ReportAt: reportAt, Lineage: lineage}
		},
		read:  readEntries,
		equal: func(a, b *pb.Entry) bool { return proto.Equal(a, b) },
	})
}

func readEntries(stream grpc.ClientStream, isInitial bool, apply func(map[string]*pb.Entry, uint64, uint64) error) error {
	var held []*pb.Event
	for {
		var message pb.WatchResponse
		if err := stream.RecvMsg(&message); err != nil {
			return err
		}
		if isInitial && !message.Initial {
			return unsupportedError("a mirror")
		}
		if held = append(held, message.Events...); message.Progress == 0 {
			continue
		}

		isInitial = false
		values := map[string]*pb.Entry{}
		for ; len(held) > 0 && held[0].Entry.GetModRevision() <= message.Progress; held = held[1:] {
			entry := held[0].Entry
			if values[string(entry.GetKey())] = entry; held[0].Kind == pb.Event_DELETE {
				values[string(entry.GetKey())] = nil
			}
		}
		if err := apply(values, message.Progress, message.Lineage); err != nil {
			return err
		}
	}
}

// Selectors narrow a collection, as those of kubectl do.
type Selectors struct{ Label, Field string }

// MirrorObjects is Mirror for a collection. Its keys are NAMESPACE/NAME, or NAME for a cluster-wide kind.
func (c *Client) MirrorObjects(ctx context.Context, collection *pb.ObjectRef, selectors Selectors) (*Mirror[pb.Object], error) {
	target := proto.Clone(collection).(*pb.ObjectRef)
	return startMirror(ctx, c, source[pb.Object]{
		method: "Objects/WatchBatches",
		request: func(after *uint64, reportAt, lineage uint64) proto.Message {
			return &pb.WatchBatchesRequest{
				Target: target, LabelSelector: selectors.Label, FieldSelector: selectors.Field,
				After: after, ReportAt: reportAt, Lineage: lineage,
			}
		},
		read:  readObjects,
		equal: func(a, b *pb.Object) bool { return proto.Equal(a, b) },
	})
}

func readObjects(stream grpc.ClientStream, _ bool, apply func(map[string]*pb.Object, uint64, uint64) error) error {
	held := map[string]*pb.Object{}
	for {
		var message pb.ObjectEventBatch
		if err := stream.RecvMsg(&message); err != nil {
			return err
		}
		for _, event := range message.Events {
			key, err := keyOf(event.Object)
			if err != nil {
				return err
			}
			if held[key] = event.Object; event.Type == pb.ObjectEvent_DELETED {
				held[key] = nil
			}
		}
		if message.Progress != 0 {
			if err := apply(held, message.Progress, message.Lineage); err != nil {
				return err
			}
			held = map[string]*pb.Object{}
		}
	}
}

// keyOf decodes into maps, because a struct would also match a custom object's field "Metadata".
func keyOf(object *pb.Object) (string, error) {
	var fields map[string]json.RawMessage
	var metadata struct{ Namespace, Name string }
	if json.Unmarshal(object.GetJson(), &fields) != nil || json.Unmarshal(fields["metadata"], &metadata) != nil {
		return "", status.Error(codes.DataLoss, "a master has sent an object without metadata")
	}
	return path.Join(metadata.Namespace, metadata.Name), nil
}
