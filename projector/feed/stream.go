package feed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// Stream metadata keys.
const (
	MadeFor = "effectd_ledger_id" // the ledger ID, under the same key as in the log's stream
	Epoch   = "effectd_epoch"     // changes when the feed is rebuilt, and at a gap in the history
	// offsetKey is absent while the offset is 0, as in the streams of earlier releases.
	offsetKey = "effectd_offset"
)

// OffsetOf returns the difference between the numbers of a stream's events and their ordinals.
func OffsetOf(stream *jetstream.StreamInfo) uint64 {
	offset, _ := strconv.ParseUint(stream.Config.Metadata[offsetKey], 10, 64) // the comparison with the log finds a wrong one
	return offset
}

// CountPublished returns the ordinal of a stream's last event, given the log's offset. It is 0 if the
// stream has another offset, because every event must then be published again.
func CountPublished(stream *jetstream.StreamInfo, offset uint64) uint64 {
	if OffsetOf(stream) != offset {
		return 0
	}
	return max(stream.State.LastSeq, offset) - offset
}

// StreamConfig returns the stream configuration for an epoch. When the stream reaches a retention
// limit, the oldest messages are dropped.
func (c Config) StreamConfig(epoch string) jetstream.StreamConfig {
	s := jetstream.StreamConfig{
		Name: wire.FeedStream, Description: "Contains every event of an effectd ledger. This stream is derived from the log, " +
			"and is rebuilt if it is missing.",
		Subjects: []string{wire.FeedPrefix + "*.*.*"},
		Storage:  jetstream.FileStorage, Replicas: max(c.Replicas, 1), Retention: jetstream.LimitsPolicy,
		Discard: jetstream.DiscardOld, MaxBytes: c.MaxBytes, MaxAge: c.MaxAge, MaxMsgs: -1, MaxMsgSize: -1,
		// the expected sequence number check already prevents duplicates
		Duplicates: minDuplicateWindow,
		DenyDelete: true, DenyPurge: true, AllowDirect: true,
		Metadata: map[string]string{MadeFor: string(c.LedgerID), Epoch: epoch},
	}
	if s.Replicas == 1 {
		// Persist asynchronously, to avoid an fsync for every event on the disk that also stores
		// the log. Any messages that are lost in a crash are published again (invariant F2).
		s.PersistMode = jetstream.AsyncPersistMode
	}
	return s
}

const minDuplicateWindow = 100 * time.Millisecond

// errMismatch is returned when the stream does not contain this log's events.
var errMismatch = errors.New("the stream's contents do not match the log")

// errRenumbered is returned when the stream does not have the log's offset (invariant F8).
var errRenumbered = fmt.Errorf("%w, whose events have other numbers after a gap in its history", errMismatch)

// openStream opens the stream, and updates its limits to match the configuration.
func (f *Feed) openStream(ctx context.Context) (jetstream.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Wait)
	defer cancel()
	s, err := f.js.Stream(ctx, wire.FeedStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("the stream %s is not responding: %w", wire.FeedStream, err)
	}
	have := s.CachedInfo().Config
	want := f.cfg.StreamConfig(have.Metadata[Epoch])
	if have.Metadata[Epoch] == "" {
		return nil, fmt.Errorf("the stream %s was not created by effectd; remove it", wire.FeedStream)
	}
	if isIncompatible(have, want) {
		return nil, errMismatch
	}
	hasLimits := have.MaxBytes == want.MaxBytes && have.MaxAge == want.MaxAge
	if hasLimits || f.cfg.KeepLimits {
		return s, nil
	}
	have.MaxBytes, have.MaxAge = want.MaxBytes, want.MaxAge
	bounded, err := f.js.UpdateStream(ctx, have)
	if err != nil { // for example, the new limits exceed the account's limits on an external server
		f.cfg.Logger.Warn("cannot update the limits of a stream", "stream", wire.FeedStream, "error", err)
		return s, nil
	}
	return bounded, nil
}

// Newest returns the log position of the feed's last event and the digest of the entry that
// contains it. It returns [jetstream.ErrMsgNotFound] if there is no such event.
func Newest(ctx context.Context, js jetstream.JetStream) (at events.Position, entry events.Digest, err error) {
	m, err := beside.AtLeader(ctx, js, wire.FeedStream, beside.Request{LastFor: wire.FeedPrefix + ">"})
	if err != nil {
		return at, "", fmt.Errorf("read the feed's newest event: %w", err)
	}
	at, err = events.ParsePosition(m.Header.Get(HeaderPosition))
	entry = events.Digest(m.Header.Get(HeaderEntrySHA256))
	if err != nil || !events.ValidDigest(string(entry)) {
		return at, "", fmt.Errorf("read the feed's newest event: %w: the last message is not a valid event", jetstream.ErrMsgNotFound)
	}
	return at, entry, nil
}

// isIncompatible reports whether a stream belongs to another ledger, or has been reconfigured in a
// way that could make it accept or drop messages unexpectedly.
func isIncompatible(have, want jetstream.StreamConfig) bool {
	return have.Metadata[MadeFor] != want.Metadata[MadeFor] || !slices.Equal(have.Subjects, want.Subjects) ||
		have.Retention != want.Retention || have.Discard != want.Discard || have.Replicas < want.Replicas ||
		have.MaxMsgs > 0 || have.MaxMsgsPerSubject > 0 || have.MaxMsgSize > 0 || have.AllowMsgTTL || have.AllowRollup ||
		have.NoAck || have.Sealed || have.Mirror != nil || len(have.Sources) > 0 || have.SubjectTransform != nil
}

// create creates the stream with a new epoch, and returns the cursor of its first event. It returns
// [errResync] if another node has created the stream first.
func (f *Feed) create(ctx context.Context, offset uint64) (jetstream.Stream, cursor, error) {
	start, err := f.findStart(ctx)
	if err != nil {
		return nil, start, err
	}
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Wait)
	defer cancel()
	cfg := f.cfg.StreamConfig(f.cfg.NewEpoch())
	first := offset + start.ordinal
	if first > 1 {
		cfg.FirstSeq = first
	}
	if offset > 0 {
		cfg.Metadata[offsetKey] = strconv.FormatUint(offset, 10)
	}
	f.created = cfg.Metadata[Epoch]
	s, err := f.js.CreateStream(ctx, cfg)
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return nil, start, errResync
	}
	if err != nil {
		return nil, start, fmt.Errorf("cannot create the stream %s: %w", wire.FeedStream, err)
	}
	f.cfg.Logger.Info("created the feed stream", "epoch", f.created, "first_event", first)
	return s, start, nil
}

func recordsGap(ev events.Event) bool {
	d, _ := ev.Data.(events.LedgerRecovered)
	return d.HistoryMissing
}

// renewEpoch gives the stream a new epoch before the events that follow a gap that keeps the numbers,
// as in log format 8 (invariant F6). A stream that was copied with the data directory matches the log,
// but the original may have used its next numbers. A stream that this feed has created keeps its epoch,
// so a rebuild changes it only once.
func (f *Feed) renewEpoch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Wait)
	defer cancel()
	s, err := f.js.Stream(ctx, wire.FeedStream)
	if err != nil {
		return fmt.Errorf("the stream %s is not responding: %w", wire.FeedStream, err)
	}
	cfg := s.CachedInfo().Config
	switch cfg.Metadata[Epoch] {
	case "": // not created by effectd
		return errResync
	case f.created:
		return nil
	}
	cfg.Metadata[Epoch] = f.cfg.NewEpoch()
	if _, err := f.js.UpdateStream(ctx, cfg); err != nil {
		return fmt.Errorf("cannot change the epoch of the stream %s: %w", wire.FeedStream, err)
	}
	return nil
}

// deleteStream deletes the feed's stream. It is called when the stream does not match the log
// (invariant F3).
func (f *Feed) deleteStream(ctx context.Context, reason error) error {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Wait)
	defer cancel()
	f.cfg.Logger.Warn("rebuilding the feed", "reason", reason)
	if err := f.js.DeleteStream(ctx, wire.FeedStream); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("cannot delete the stream %s to rebuild it: %w", wire.FeedStream, err)
	}
	return nil
}
