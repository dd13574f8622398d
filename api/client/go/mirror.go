package client

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// A change that the mirror matches arrives well within this. A later revision has to be asked for.
	promptly = 50 * time.Millisecond
	// One address may be a front door of three masters, of which only one is upgraded.
	triesPerAddress = 3
)

// As a transient failure, it makes the stream go on at the next master.
var errStaleContent = status.Error(codes.Unavailable, "its state is older than a mirror's")

// Mirror is a local copy that follows the cluster through failovers, compactions and restores, until it or its client
// is closed. It is safe for concurrent use.
type Mirror[T any] struct {
	client *Client
	source source[T]
	// Its cause is the error that has ended the mirror.
	ctx context.Context
	end context.CancelCauseFunc

	mutex sync.Mutex
	// Closed and replaced at each progress.
	changed chan struct{}
	view    View[T]
	// Whether a caller has the view's map, which must then be copied before a change.
	isShared     bool
	readers      map[*reader[T]]struct{}
	needsContent bool
	// That of the cluster which has sent the content.
	lineage     uint64
	reportAt    uint64
	closeStream context.CancelFunc
}

// reader has the keys that have changed since its last update, with their values in that.
type reader[T any] struct{ unread map[string]*T }

func startMirror[T any](ctx context.Context, c *Client, source source[T]) (*Mirror[T], error) {
	m := &Mirror[T]{client: c, source: source, changed: make(chan struct{}), readers: map[*reader[T]]struct{}{}, needsContent: true}
	m.view.items = map[string]*T{}
	m.ctx, m.end = context.WithCancelCause(context.Background())
	go func() { m.end(m.run()) }()
	if _, err := m.WaitFor(ctx, 1); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// Close stops following. The mirror's calls and readers then fail with ErrClosed.
func (m *Mirror[T]) Close() { m.end(ErrClosed) }

// View returns the latest content that has arrived, or the error that has ended the mirror.
func (m *Mirror[T]) View() (View[T], error) {
	if err := context.Cause(m.ctx); err != nil {
		return View[T]{}, err
	}
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.isShared = true
	return m.view, nil
}

// WaitFor returns a view at this revision or a later one. With the revision of a write, it has the write.
func (m *Mirror[T]) WaitFor(ctx context.Context, revision uint64) (View[T], error) {
	ctx, cancel := context.WithTimeout(ctx, m.client.config.Timeout)
	defer cancel()
	ticker := time.NewTicker(promptly)
	defer ticker.Stop()
	for {
		m.mutex.Lock()
		isReached := m.view.Revision >= revision
		changed := m.changed
		m.mutex.Unlock()
		if isReached || m.ctx.Err() != nil {
			return m.View()
		}
		select {
		case <-changed:
		case <-m.ctx.Done():
		case <-ticker.C:
			m.askFor(revision)
		case <-ctx.Done():
			return View[T]{}, contextError(ctx, nil)
		}
	}
}

// askFor opens the stream again with report_at, unless the whole content or an earlier report is on its way.
func (m *Mirror[T]) askFor(revision uint64) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	isAsked := m.view.Revision < m.reportAt && m.reportAt <= revision
	if m.view.Revision < revision && !m.needsContent && !isAsked {
		m.reportAt = revision
		m.closeStream()
	}
}

// Changes yields the whole content as additions, and then each difference to the last update. A slow reader skips
// views. An error ends it.
func (m *Mirror[T]) Changes(ctx context.Context) iter.Seq2[ViewUpdate[T], error] {
	return func(yield func(ViewUpdate[T], error) bool) {
		r := m.addReader()
		defer m.removeReader(r)
		for isFirst := true; ctx.Err() == nil && m.ctx.Err() == nil; isFirst = false {
			if update, changed := m.takeUpdate(r, isFirst); changed != nil {
				select {
				case <-changed:
				case <-m.ctx.Done():
				case <-ctx.Done():
				}
			} else if !yield(update, nil) {
				return
			}
		}
		if ctx.Err() != nil {
			yield(ViewUpdate[T]{}, contextError(ctx, nil))
		} else {
			yield(ViewUpdate[T]{}, context.Cause(m.ctx))
		}
	}
}

func (m *Mirror[T]) addReader() *reader[T] {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	r := &reader[T]{unread: map[string]*T{}}
	for key := range m.view.items {
		r.unread[key] = nil
	}
	m.readers[r] = struct{}{}
	return r
}

func (m *Mirror[T]) removeReader(r *reader[T]) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	delete(m.readers, r)
}

// takeUpdate returns either an update, or a channel to wait on.
func (m *Mirror[T]) takeUpdate(r *reader[T], isFirst bool) (ViewUpdate[T], <-chan struct{}) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if len(r.unread) == 0 && !isFirst {
		return ViewUpdate[T]{}, m.changed
	}
	m.isShared = true
	update := ViewUpdate[T]{View: m.view}
	for _, key := range slices.Sorted(maps.Keys(r.unread)) {
		update.Changes = append(update.Changes, Change[T]{Key: key, Old: r.unread[key], New: m.view.items[key]})
	}
	r.unread = map[string]*T{}
	return update, nil
}

// run returns the error that ends the mirror.
func (m *Mirror[T]) run() error {
	unsupportedAnswers := 0
	for m.ctx.Err() == nil {
		switch wasClosed, err := m.follow(); {
		case wasClosed:
		case status.Code(err) == codes.OutOfRange:
			m.client.config.Logger.Debug("a mirror starts over: its revision is compacted, or of another cluster", "revision", m.view.Revision)
			m.mutex.Lock()
			m.needsContent = true
			m.mutex.Unlock()
		case m.view.Revision > 0 && (status.Code(err) == codes.Internal || isUnsupported(err)):
			// Only a refusal ends a mirror that has begun: a webhook or an upgraded master can return.
			m.client.leaveMaster(err)
			pause(m.ctx)
		case isUnsupported(err):
			if unsupportedAnswers++; unsupportedAnswers >= triesPerAddress*len(m.client.config.Masters) {
				return unsupportedError("a mirror")
			}
			m.client.leaveMaster(err)
			pause(m.ctx)
		default:
			return err
		}
	}
	return ErrClosed
}

// follow reads one stream, through failovers, until it fails or is closed.
func (m *Mirror[T]) follow() (wasClosed bool, err error) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	m.mutex.Lock()
	m.closeStream = cancel
	request := m.requestLocked()
	m.mutex.Unlock()

	apply := func(values map[string]*T, revision, lineage uint64) error {
		if m.needsContent && lineage == m.lineage && revision < m.view.Revision {
			m.client.config.Logger.Warn("a mirror keeps its revision: a master has an older state", "revision", m.view.Revision)
			return errStaleContent
		}
		m.mutex.Lock()
		defer m.mutex.Unlock()
		m.applyLocked(values, revision, lineage)
		proto.Reset(request)
		proto.Merge(request, m.requestLocked())
		return nil
	}
	// Only this goroutine writes needsContent, the lineage and the revision, so it reads them without the mutex.
	err = m.client.resume(ctx, m.source.method, request, func(stream grpc.ClientStream) error {
		return m.source.read(stream, m.needsContent, apply)
	})
	return ctx.Err() != nil, err
}

func (m *Mirror[T]) requestLocked() proto.Message {
	var after *uint64
	var lineage uint64
	if !m.needsContent {
		after, lineage = proto.Uint64(m.view.Revision), m.lineage
	}
	if m.reportAt <= m.view.Revision {
		m.reportAt = 0
	}
	return m.source.request(after, m.reportAt, lineage)
}

func (m *Mirror[T]) applyLocked(values map[string]*T, revision, lineage uint64) {
	if m.needsContent {
		for key := range m.view.items {
			if _, isKept := values[key]; !isKept {
				values[key] = nil
			}
		}
		m.needsContent = false
		m.view.Revision, m.lineage = revision, lineage
	}

	for key, value := range values {
		if old := m.view.items[key]; !m.source.equal(old, value) {
			m.setLocked(key, old, value)
		}
	}
	m.view.Revision = max(m.view.Revision, revision)
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *Mirror[T]) setLocked(key string, old, value *T) {
	if m.isShared {
		m.view.items = maps.Clone(m.view.items)
		m.isShared = false
	}
	if m.view.items[key] = value; value == nil {
		delete(m.view.items, key)
	}
	for r := range m.readers {
		if seen, isUnread := r.unread[key]; !isUnread {
			r.unread[key] = old
		} else if m.source.equal(seen, value) {
			delete(r.unread, key)
		}
	}
}
