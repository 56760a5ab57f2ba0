package connect

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

const (
	// Each attempt may reach another node, and only some nodes may be able to read the archive.
	maxPageAttempts, pageRetryInterval = 40, 25 * time.Millisecond
	// pageRetryTimeout is the time after which no further attempt begins. A node's first read walks
	// through all manifests, and continues when its request has timed out.
	pageRetryTimeout = 2 * time.Minute
)

// A fallbackArchive reads the archive's files until that fails, and from then on asks the ledger's
// nodes. Their replies are not verified against the manifests, so it needs a [chainedLog].
type fallbackArchive struct {
	ctx   context.Context
	files eventlog.Archive
	// isChosen is set if the user or the settings named the directory. Otherwise it is a path on
	// the ledger's machine, at which this machine may have another ledger's archive.
	isChosen   bool
	readPage   func(context.Context, wire.LogReadRequest) (wire.LogPage, error)
	onFallback func(cause error) // may be nil

	mu       sync.Mutex
	filesErr error // why the files are no longer read
}

// Bodies implements [eventlog.Archive].
func (a *fallbackArchive) Bodies(newest events.Archived, from uint64, limit int) ([][]byte, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	cause := a.filesErr
	if cause == nil {
		bodies, err := a.files.Bodies(newest, from, limit)
		if err == nil || a.isChosen && errors.Is(err, archive.ErrAltered) {
			return bodies, err
		}
		cause = err
	}
	bodies, err := a.askNodes(newest, from, min(uint64(limit), newest.Last-from+1))
	if errors.Is(err, eventlog.ErrUntrusted) || a.ctx.Err() != nil {
		return nil, errors.Join(err, a.ctx.Err())
	}
	if err != nil {
		// Only the text is kept, because the node's refusal would hide the first cause.
		return nil, fmt.Errorf("%w. Reading entry %d through the ledger also failed: %s", cause, from, err.Error())
	}
	if a.filesErr == nil && a.onFallback != nil && (a.isChosen || errors.Is(cause, archive.ErrAltered)) {
		a.onFallback(cause)
	}
	a.filesErr = cause
	return bodies, nil
}

// askNodes returns 1 to `limit` entries, and checks them against both ends of the archive.
func (a *fallbackArchive) askNodes(newest events.Archived, from, limit uint64) ([][]byte, error) {
	page, err := a.readPageWithRetries(wire.LogReadRequest{From: int64(from), Limit: int64(limit)})
	if err != nil {
		return nil, err
	}
	if len(page.Items) == 0 {
		return nil, &eventlog.Distrust{Seq: from, Reason: fmt.Sprintf("missing: log.read ended before this entry, but the log "+
			"records that entries up to %d are archived", newest.Last)}
	}
	bodies := make([][]byte, min(uint64(len(page.Items)), limit))
	for i := range bodies {
		bodies[i] = page.Items[i]
	}
	last := len(bodies) - 1
	switch {
	case from == 1 && archive.HeaderOf(bodies[0]).Prev != events.ZeroDigest:
		return nil, &eventlog.Distrust{Seq: 1, Reason: "broken hash chain: the entry is not the beginning of a log"}
	case from+uint64(last) != newest.Last || events.DigestBytes(bodies[last]) == newest.LastSHA256:
		return bodies, nil
	case last > 0: // let the caller find an earlier fault first
		return bodies[:last], nil
	}
	return nil, &eventlog.Distrust{Seq: from, Reason: "broken hash chain: the entry that log.read returned does not have the " +
		"hash that the log recorded when it was archived"}
}

func (a *fallbackArchive) readPageWithRetries(r wire.LogReadRequest) (wire.LogPage, error) {
	for n, began := 1, time.Now(); ; n++ {
		page, err := a.readPage(a.ctx, r)
		var refusal *wire.Error
		isTransient := errors.Is(err, client.ErrUnreachable) ||
			errors.As(err, &refusal) && (refusal.Code == wire.LedgerUnavailable || refusal.Code == wire.QuotaExceeded)
		if isTransient && n < maxPageAttempts && time.Since(began) < pageRetryTimeout && wait.For(a.ctx, pageRetryInterval) {
			continue
		}
		if errors.Is(err, nats.ErrNoResponders) {
			err = errors.New("no node serves log.read; ask the ledger's owner to start a node")
		}
		return page, err
	}
}

// A chainedLog also checks the hash chain from one read to the next. A stream leaves that to the
// manifests if the earlier entry is archived.
type chainedLog struct {
	*eventlog.Stream

	mu     sync.Mutex
	seq    uint64 // the last entry of the previous read, or 0
	sha256 events.Digest
}

// Read implements [eventlog.Log].
func (l *chainedLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	entries, err := l.Stream.Read(ctx, from, limit)
	if len(entries) == 0 {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if first := entries[0]; l.seq > 0 && first.Seq == l.seq+1 && first.Prev != l.sha256 {
		return nil, &eventlog.Distrust{Seq: first.Seq, Reason: "broken hash chain: the entry does not contain the hash of the previous entry"}
	}
	last := entries[len(entries)-1]
	l.seq, l.sha256 = last.Seq, last.SHA256
	return entries, err
}
