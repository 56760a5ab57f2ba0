package eventlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
)

// ErrArchive is returned when an archived entry cannot be read. The returned error also matches
// [ErrUnavailable]. It does not match [ErrUntrusted], because the stream is intact and the archive
// file can be restored.
var ErrArchive = errors.New("cannot read the archive")

// An Archive serves the entries that have been purged from the stream.
type Archive interface {
	// Bodies returns the stored bytes of consecutive entries, starting at sequence number `from`.
	// It returns at least one entry and at most `limit`. The caller ensures that `from` does not
	// exceed newest.Last. The implementation must verify the entries against `newest`, which is an
	// `archived` event of the log, normally the most recent one.
	Bodies(newest events.Archived, from uint64, limit int) ([][]byte, error)
}

// ArchiveError returns the error for an archive that cannot be read.
func ArchiveError(cause error) error { return archiveError{cause} }

type archiveError struct{ cause error }

func (e archiveError) Error() string   { return ErrArchive.Error() + ": " + e.cause.Error() }
func (e archiveError) Unwrap() []error { return []error{ErrArchive, ErrUnavailable, e.cause} }

// purgeableKey is the stream metadata key that marks a stream whose entries may be archived.
const purgeableKey = "effectd_archive"

func isPurgeable(c jetstream.StreamConfig) bool {
	return !c.DenyPurge && c.Metadata[purgeableKey] != ""
}

// Purgeable returns a copy of c that allows archived entries to be purged from the stream.
func Purgeable(c jetstream.StreamConfig, ledger events.LedgerID) jetstream.StreamConfig {
	metadata := map[string]string{purgeableKey: "1"}
	maps.Copy(metadata, c.Metadata)
	if ledger != "" {
		metadata[ledgerIDKey] = string(ledger)
	}
	c.Metadata, c.DenyPurge = metadata, false
	return c
}

// A purgedPrefix is the initial part of the log that is known to have been purged from the stream.
type purgedPrefix struct {
	first  uint64          // the first sequence number that is still in the stream
	newest events.Archived // the newest `archived` event, which covers all entries before `first`
}

// prefixCache remembers which entries have been purged from the start of the stream. The purged
// prefix can grow but never shrinks.
type prefixCache struct {
	known    atomic.Pointer[purgedPrefix] // nil until a purge has been observed
	scanning sync.Mutex
	covering atomic.Pointer[events.Archived] // the last result of findCoveringEvent
}

func (c *prefixCache) load() purgedPrefix {
	if p := c.known.Load(); p != nil {
		return *p
	}
	return purgedPrefix{first: 1}
}

// First returns the sequence number of the first entry in the stream, based on the purges that have
// been observed so far. It does not contact the server.
func (s *Stream) First() uint64 { return s.prefix.load().first }

// mayBePurged reports whether archived entries may have been purged from this stream.
func (s *Stream) mayBePurged() bool { return s.initial.Purgeable || s.cfg.Copy != "" }

// verifyPrefix verifies that all entries before the stream's first sequence number are covered by
// an `archived` event (invariant L7).
func (s *Stream) verifyPrefix(ctx context.Context, state jetstream.StreamState) (purgedPrefix, error) {
	s.prefix.scanning.Lock()
	defer s.prefix.scanning.Unlock()
	p := s.prefix.load()
	if state.FirstSeq <= p.first {
		return p, nil
	}
	for state.FirstSeq > p.newest.Last+1 {
		var err error
		if p.newest, err = s.findNewestArchivedEvent(ctx, state); err != nil {
			return p, err
		}
		if state.FirstSeq <= p.newest.Last+1 {
			break
		}
		// A concurrent purge may have removed the `archived` event during the scan. In that case, a
		// later `archived` event covers the purged entries.
		info, err := s.fetchInfo(ctx)
		if err != nil {
			return p, err
		}
		if info.State.FirstSeq <= state.FirstSeq {
			return p, distrustf(p.newest.Last+1, "missing: stream %s begins at entry %d, but the log has no record that the "+
				"earlier entries were archived", s.cfg.streamName(), state.FirstSeq)
		}
		state = info.State
	}
	p.first = state.FirstSeq
	s.prefix.known.Store(&p)
	return p, nil
}

// fetchPurgedPrefix queries the stream leader for the purged prefix.
func (s *Stream) fetchPurgedPrefix(ctx context.Context) (purgedPrefix, error) {
	info, err := s.fetchInfo(ctx)
	if err != nil {
		return purgedPrefix{}, err
	}
	return s.verifyPrefix(ctx, info.State)
}

// maxScanWindow is the maximum number of entries that findNewestArchivedEvent reads at a time as it
// scans the stream backward. The window starts small, because the newest `archived` event is
// usually near the end of the stream.
const maxScanWindow = 256

// findNewestArchivedEvent returns the newest `archived` event in the stream, or the zero value if
// there is none. That event is never purged, because it comes after the entries that it covers.
func (s *Stream) findNewestArchivedEvent(ctx context.Context, state jetstream.StreamState) (newest events.Archived, err error) {
	for end, window := state.LastSeq, uint64(4); end >= max(state.FirstSeq, 1) && newest.Last == 0; window = min(2*window, maxScanWindow) {
		begin := max(state.FirstSeq, max(end, window)-window+1)
		for next := begin; next <= end; {
			msgs, err := s.readConsecutive(ctx, next, int(end-next+1))
			if err != nil {
				return newest, err
			}
			for _, m := range msgs {
				if found, ok := ArchivedIn(m.body); ok {
					newest = found
				}
			}
			// skip over a missing entry, which a normal read will report
			next += uint64(max(len(msgs), 1))
		}
		end = begin - 1
	}
	return newest, nil
}

// ArchivedIn returns the last `archived` event in an entry's stored bytes. It skips decoding if the
// entry cannot contain such an event.
func ArchivedIn(body []byte) (found events.Archived, ok bool) {
	if !bytes.Contains(body, []byte(`"type":"`+events.TypeArchived+`"`)) {
		return found, false
	}
	e, _ := events.Open(body) // if decoding fails, e has no events and nothing is found
	for i := range e.Events {
		if d, is := e.Events[i].Data.(events.Archived); is {
			found, ok = d, true
		}
	}
	return found, ok
}

// readConsecutive returns up to `limit` consecutive messages, starting at the given sequence
// number. The result is empty only if the stream leader does not have the first message.
func (s *Stream) readConsecutive(ctx context.Context, from uint64, limit int) ([]message, error) {
	msgs, err := s.fetch(ctx, from, limit)
	if err != nil && !errors.Is(err, errGetTimeout) {
		return nil, err
	}
	n := 0
	for n < len(msgs) && msgs[n].seq == from+uint64(n) {
		n++
	}
	if n > 0 {
		return msgs[:n], nil
	}
	m, there, err := s.getFromLeader(ctx, from)
	if err != nil || !there {
		return nil, err
	}
	return []message{m}, nil
}

// Bodies returns the stored bytes of one or more consecutive entries in the stream, starting at the
// given sequence number. It does not decode the entries, so the caller must verify the hash chain.
func (s *Stream) Bodies(ctx context.Context, from uint64) (bodies [][]byte, err error) {
	msgs, err := s.readConsecutive(ctx, from, maxFetchMessages)
	if err == nil && len(msgs) == 0 { // the leader's replica may be damaged
		var e events.Stored
		e, err = Seen(ctx, s, from)
		msgs = []message{{from, e.Body}}
	}
	if err != nil {
		return nil, err
	}
	for _, m := range msgs {
		bodies = append(bodies, m.body)
	}
	return bodies, nil
}

// errPurged is returned when the first entry that a read requests may have been purged from the
// stream.
var errPurged = errors.New("the entry may have been archived")

// readFromStreamOrArchive reads from either the archive or the stream. It retries if a concurrent
// purge removes the requested entries.
func (s *Stream) readFromStreamOrArchive(ctx context.Context, from uint64, limit int, everything bool) ([]events.Stored, error) {
	for p, isCurrent := s.prefix.load(), false; ; isCurrent = true {
		var out []events.Stored
		var err error
		switch {
		case from < p.first:
			return s.readArchived(ctx, p, from, limit, everything)
		case from == p.first && from > 1:
			out, err = s.readFromStreamStart(ctx, p, limit, everything)
		default:
			out, err = s.readOnce(ctx, from, limit, everything, s.mayBePurged() && !isCurrent)
		}
		purged := errors.Is(err, errPurged)
		if !purged && (!s.mayBePurged() || !errors.Is(err, ErrUntrusted)) {
			return out, err
		}
		current, failed := s.fetchPurgedPrefix(ctx)
		switch {
		case errors.Is(failed, ErrUntrusted) && from == s.initial.FirstSeq && from > p.first:
			// The `archived` event itself may be damaged or missing. Read the entries that remain
			// anyway, so that [Salvage] can recover them.
			return s.readFromStreamStart(ctx, purgedPrefix{first: from}, limit, everything)
		case errors.Is(failed, ErrUntrusted) && from > s.initial.FirstSeq:
			current = p // allow [Salvage] to read the entries that follow the damage
		case failed != nil:
			return nil, failed
		}
		if current.first == p.first && !purged {
			return out, err
		}
		p = current
	}
}

// readFromStreamStart reads entries starting with the first one in the stream. This is a special
// case because the preceding entry has been archived.
func (s *Stream) readFromStreamStart(ctx context.Context, p purgedPrefix, limit int, everything bool) ([]events.Stored, error) {
	msgs, err := s.readConsecutive(ctx, p.first, limit)
	if err != nil {
		return nil, err
	}
	if len(msgs) == 0 {
		msgs = s.fetchFirstFromReplicas(ctx, p.first)
		if len(msgs) == 0 {
			return nil, distrustf(p.first, "missing")
		}
	}
	var prev events.Digest // stays empty if the newest archived segment has not been purged yet
	if p.newest.Last+1 == p.first {
		prev = p.newest.LastSHA256
	}
	out, _, err := s.opener.decodeChainAfterDigest(p.first, prev, msgs, everything)
	if len(out) > 0 {
		return out, nil // the next read will report any error in later entries
	}
	return nil, err
}

// fetchFirstFromReplicas returns the stream's first message from any replica that has it, or nil if
// no replica does.
func (s *Stream) fetchFirstFromReplicas(ctx context.Context, first uint64) (found []message) {
	info, err := s.fetchInfo(ctx)
	if err != nil || s.cfg.Poll > 0 || s.cfg.Copy != "" || s.initial.Replicas <= 1 || info.State.FirstSeq != first {
		return nil
	}
	// The error can be ignored, because the caller reports a gap if no message is found.
	_ = s.visitReplicas(ctx, currentServers(info), first, func(_ string, consumer jetstream.Consumer) bool {
		if msgs, err := s.pull(ctx, consumer, 0, 1); err == nil && len(msgs) > 0 && msgs[0].seq == first {
			found = msgs
		}
		return found == nil
	})
	return found
}

// readArchived reads entries that have been purged from the stream.
func (s *Stream) readArchived(ctx context.Context, p purgedPrefix, from uint64, limit int, everything bool) ([]events.Stored, error) {
	if s.cfg.Archive == nil {
		return nil, ArchiveError(fmt.Errorf("entry %d is archived in %s, but no archive is configured for this reader", from, p.newest.Dir))
	}
	bodies, err := s.cfg.Archive.Bodies(p.newest, from, limit)
	// A restore keeps the entries of missing or altered segments in the stream. The segments before them
	// must stay readable, although the chain of manifests from the newest one is broken.
	if err != nil && p.newest.Last >= p.first {
		if covering := s.findCoveringEvent(ctx, p); covering.Last+1 >= p.first {
			bodies, err = s.cfg.Archive.Bodies(covering, from, limit)
		}
	}
	if err != nil {
		return nil, ArchiveError(err)
	}
	msgs := make([]message, len(bodies))
	for i, body := range bodies {
		msgs[i] = message{from + uint64(i), body}
	}
	out, _, err := s.opener.decodeChainAfterDigest(from, "", msgs, everything)
	if len(out) > 0 {
		return out, nil
	}
	return nil, err
}

// findCoveringEvent returns the oldest `archived` event that covers the purged entries, or the zero
// value if the stream cannot be read.
func (s *Stream) findCoveringEvent(ctx context.Context, p purgedPrefix) events.Archived {
	if known := s.prefix.covering.Load(); known != nil && known.Last+1 >= p.first {
		return *known
	}
	for next := p.first; ; {
		msgs, err := s.readConsecutive(ctx, next, maxScanWindow)
		if err != nil || len(msgs) == 0 {
			return events.Archived{}
		}
		for _, m := range msgs {
			if found, ok := ArchivedIn(m.body); ok && found.Last+1 >= p.first {
				s.prefix.covering.Store(&found)
				return found
			}
		}
		next += uint64(len(msgs))
	}
}

// checkArchivedSlot is like [Stream.checkSlot], but for an entry whose predecessor is not in the
// stream. This can happen when a writer resumes after a long pause, during which another entry was
// stored at the same sequence number and then archived.
func (s *Stream) checkArchivedSlot(ctx context.Context, e events.Stored) (slotState, error) {
	p, err := s.fetchPurgedPrefix(ctx)
	switch {
	case err != nil || e.Seq > p.first:
		return slotPrevMissing, err
	case p.first == 1: // the log is empty
		return slotFree, nil
	case e.Seq == p.first && e.Prev == s.cfg.Omitted.LastSHA256: // a restore appends the stream's first entry
		return slotFree, nil
	}
	stored, err := Seen(ctx, s, e.Seq)
	if err == nil && bytes.Equal(stored.Body, e.Body) {
		return slotOurs, nil
	}
	return slotTaken, err
}

// validate is like `check`, but allows entries to be missing from the start of the stream if the
// log records that they were archived (invariant L7).
func (s *Stream) validate(ctx context.Context, info *jetstream.StreamInfo) error {
	first := info.State.FirstSeq
	if first <= 1 || !s.mayBePurged() {
		return checkStreamInfo(info, s.cfg)
	}
	if _, err := s.verifyPrefix(ctx, info.State); err != nil {
		return err
	}
	whole := *info
	whole.State.FirstSeq, whole.State.Msgs = 1, info.State.Msgs+first-1
	// A server that was killed during a purge may report the purged messages as lost, so ignore
	// those messages.
	if lost := info.State.Lost; lost != nil {
		whole.State.Lost = &jetstream.LostStreamData{Msgs: slices.DeleteFunc(slices.Clone(lost.Msgs), func(seq uint64) bool { return seq < first })}
	}
	return checkStreamInfo(&whole, s.cfg)
}

// Archived returns the newest `archived` event in the stream. If there is no such event, it scans
// the whole stream and returns the zero value.
func (s *Stream) Archived(ctx context.Context) (events.Archived, error) {
	info, err := s.fetchInfo(ctx)
	if err != nil {
		return events.Archived{}, err
	}
	return s.findNewestArchivedEvent(ctx, info.State)
}

// purgeTimeout is the timeout for a purge, which has to delete and rewrite files.
const purgeTimeout = 20 * time.Second

// Purge removes all entries up to and including the given sequence number from the stream. It fails
// unless the stream contains an `archived` event that covers those entries (invariant L7). The
// caller must verify the archive segments before calling Purge.
func (s *Stream) Purge(ctx context.Context, last uint64) error {
	if err := s.Check(ctx); err != nil {
		return err
	}
	if status, err := s.Status(ctx); err != nil || last < status.FirstSeq {
		return err
	}
	newest, err := s.Archived(ctx)
	switch {
	case err != nil:
		return err
	case newest.Last < last:
		return fmt.Errorf("cannot purge the log up to entry %d: the log records archiving only up to entry %d", last, newest.Last)
	}
	s.prefix.scanning.Lock()
	// cache the event, so the next read need not scan
	if p := s.prefix.load(); newest.Last > p.newest.Last {
		s.prefix.known.Store(&purgedPrefix{p.first, newest})
	}
	s.prefix.scanning.Unlock()
	within, cancel := context.WithTimeout(ctx, purgeTimeout)
	defer cancel()
	if err := s.stream.Purge(within, jetstream.WithPurgeSequence(last+1)); err != nil {
		return fmt.Errorf("purge the log up to entry %d: %w", last, err)
	}
	_, err = s.fetchPurgedPrefix(ctx)
	return err
}
