package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	defaultLogPageEntries, maxLogPageEntries = 100, 500
	// maxLogPageBytes bounds the entries of a page, unless it has only one.
	maxLogPageBytes = 512 << 10
	// maxQueuedLogReads is the number of requests that one auditor may have at a node.
	maxQueuedLogReads = 64
	// maxLogReadPause bounds the pause after a read. Longer reads mostly wait for storage.
	maxLogReadPause = 50 * time.Millisecond
)

// A logServer serves log.read (specification section 17).
type logServer struct {
	lastSeen   func() uint64 // the last entry that this node has applied
	user       func(events.Actor) (events.User, bool)
	distrusted func() string
	// catchUp waits until this node has applied the entries that other nodes have appended.
	catchUp func(context.Context) *wire.Error
	// open returns a reader of the stream and the archive that shares no lock or cache with another.
	open func(context.Context) (eventlog.Log, error)

	readers sync.Map // maps endpoint.Caller to *auditorReader
}

// An auditorReader serves the requests of one auditor, one at a time. It remembers the archive's
// verified manifests and its current frame, so reading page by page takes linear time.
type auditorReader struct {
	queued atomic.Int64
	turn   chan struct{} // semaphore that guards the fields below

	log     eventlog.Log // nil until it has been opened
	resumes time.Time    // when the next read may begin
}

// LogReader returns the handler of `log.read`.
func (a *API) LogReader() endpoint.Serve {
	s := &logServer{distrusted: a.Ledger.Distrusted, catchUp: httpNode{a}.catchUp,
		lastSeen: func() uint64 { return a.Store.NewestState().Seq() },
		user:     func(who events.Actor) (events.User, bool) { return a.Store.NewestState().User(who) },
		open: func(ctx context.Context) (eventlog.Log, error) {
			c := eventlog.Config{LedgerID: a.Dir.Home.LedgerID(), Replicas: a.Connections.Replicas(a.Dir.Config)}
			return eventlog.Attach(ctx, a.Connections.JS, site.WithArchive(c, a.Dir.Config))
		}}
	return s.serve
}

func (s *logServer) serve(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if s.catchUp(ctx) != nil {
		return nil, wire.NewError(wire.LedgerUnavailable, "this node has not caught up with the log; retry the request")
	}
	user, known := s.user(events.ActorOf(r.Tenant, r.Principal))
	if !known || !wire.LogRead.Spec().Allows(user.Role) || !user.ReadsLog() {
		return nil, wire.NewError(wire.Forbidden, "only an auditor with access to the log can read it")
	}
	request, refusal := wire.Decode[wire.LogReadRequest](r.Body)
	if refusal != nil {
		return nil, refusal
	}
	found, _ := s.readers.LoadOrStore(r.Caller, &auditorReader{turn: make(chan struct{}, 1)})
	reader := found.(*auditorReader)
	defer reader.queued.Add(-1)
	if reader.queued.Add(1) > maxQueuedLogReads {
		return nil, wire.NewError(wire.QuotaExceeded, "this user has too many concurrent log.read requests; request one page at a time")
	}
	page, err := s.readInTurn(ctx, reader, request)
	switch {
	case err == nil:
		return page, nil
	case ctx.Err() != nil:
		return nil, wire.NewError(wire.LedgerUnavailable, "the node is stopping")
	case errors.As(err, &refusal):
		return nil, refusal
	case errors.Is(err, eventlog.ErrUntrusted):
		return nil, eventlog.Refusal(err.Error())
	}
	return nil, eventlog.UnavailableRefusal(err)
}

// readInTurn reads a page after the auditor's earlier requests. Each read is followed by a pause of
// the same length, so that one auditor keeps at most half of a processor busy.
func (s *logServer) readInTurn(ctx context.Context, reader *auditorReader, r wire.LogReadRequest) (*wire.LogPage, error) {
	select {
	case reader.turn <- struct{}{}:
		defer func() { <-reader.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if !wait.For(ctx, time.Until(reader.resumes)) {
		return nil, ctx.Err()
	}
	began := time.Now()
	defer func() { reader.resumes = time.Now().Add(min(time.Since(began), maxLogReadPause)) }()
	if reader.log == nil {
		log, err := s.open(ctx)
		if err != nil {
			return nil, err
		}
		reader.log = log
	}
	return s.readPage(ctx, reader.log, uint64(r.From), int(min(cmp.Or(r.Limit, defaultLogPageEntries), maxLogPageEntries)))
}

// readPage returns an empty page only if the stream ends before `from`, and this node has no reason
// to believe that the log was ever longer.
func (s *logServer) readPage(ctx context.Context, log eventlog.Log, from uint64, limit int) (*wire.LogPage, error) {
	page := &wire.LogPage{}
	if seen := s.lastSeen(); from > seen {
		last, err := log.Last(ctx)
		switch reason := s.distrusted(); {
		case err != nil:
			return nil, err
		case from <= last:
		case reason != "":
			return nil, eventlog.Refusal(reason)
		case last < seen:
			return nil, fmt.Errorf("the NATS server reports %d entries, but this node has seen %d; retry the request", last, seen)
		default:
			return page, nil
		}
	}
	entries, err := log.Read(ctx, from, limit)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, fmt.Errorf("the NATS server did not return entry %d; retry the request", from)
	}
	size := 0
	for _, e := range entries {
		size += len(e.Body)
		if size > maxLogPageBytes && len(page.Items) > 0 {
			break
		}
		page.Items = append(page.Items, e.Body)
	}
	return page, nil
}
