package trust

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/projector/feed"
	"github.com/effectd/effectd/projector/heads"
)

func AnchorMark(m anchor.Mark) marks.Mark {
	return marks.Mark{Kind: marks.Anchor, Seq: m.Seq, SHA256: m.SHA256, Time: m.Time}
}

func ProjectionMark(head aggregate.Head) marks.Mark {
	return marks.Mark{Kind: marks.Projection, Seq: head.Seq, SHA256: head.SHA256, Time: head.Time}
}

// ReadDirectoryMark returns the entry in the file reached-N. The file survives the loss of the anchor,
// and is newer than the projection after a crash.
func ReadDirectoryMark(d *site.Directory) marks.Mark {
	e := d.Home.ReachedEntry()
	return marks.Mark{Kind: marks.Directory, Seq: e.Seq, SHA256: cmp.Or(e.SHA256, marks.AnyEntry), Time: e.Time}
}

// readFormerMarks returns the anchor and the backup that the directory used before its settings
// changed, as far as they can still be read. Pointing a node elsewhere must not hide a rollback.
func readFormerMarks(ctx context.Context, d *site.Directory, memory marks.Memory) (all []marks.Mark) {
	if dir := d.FormerAnchorDir; dir != "" {
		if a, err := anchor.Read(vfs.Default, dir); err == nil && a.LedgerID == d.Home.LedgerID() {
			m := AnchorMark(a)
			m.Location = dir
			all = append(all, m)
		}
	}
	if memory.Backup != "" && memory.Backup != d.Config.Backup && !hasLeftToOriginal(d.Home, memory.Backup) {
		if m, err := ReadBackupMark(ctx, memory.Backup, d.Home.LedgerID()); err == nil {
			all = append(all, m)
		}
	}
	return all
}

// backupMarkTimeout is how long an object store may take before its backup counts as unreadable.
const backupMarkTimeout = 10 * time.Second

// ReadBackupMark returns the end of a backup. The mark is empty if there is no backup there.
func ReadBackupMark(ctx context.Context, location string, of events.LedgerID) (marks.Mark, error) {
	m := marks.Mark{Kind: marks.Backup, Location: location}
	store, err := backupstore.Open(location)
	if err != nil {
		return m, err
	}
	ctx, cancel := context.WithTimeout(ctx, backupMarkTimeout)
	defer cancel()
	last, err := store.End(ctx)
	switch {
	case errors.Is(err, backupstore.ErrAbsent):
		return m, nil
	case err != nil && (last.Seq == 0 || !errors.Is(err, backupstore.ErrDamaged)): // an intact entry is still a mark
		return m, err
	case last.LedgerID != of:
		return m, newOtherLedgerError(last.LedgerID)
	}
	m.Seq, m.SHA256, m.Time = last.Seq, last.SHA256, last.Time
	return m, nil
}

var ErrOtherLedger = errors.New("it belongs to a different log")

func newOtherLedgerError(id events.LedgerID) error {
	return fmt.Errorf("%w, that of ledger %s; if this ledger was created by mistake, stop it and restore that "+
		"one, whose requests it would repeat; otherwise set \"backup\" to a location that no other ledger uses", ErrOtherLedger, id)
}

// ReadBackupDigest returns the digest of an entry in a backup, or "" if the backup ends before it.
func ReadBackupDigest(ctx context.Context, location string, seq uint64) (events.Digest, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, backupMarkTimeout)
	defer cancel()
	return store.Digest(ctx, seq)
}

// An OwnershipCheck tells whether the backup or the archive that a restored ledger leaves to its
// original was written by the restored ledger itself. That is the case if the directory took them
// over, and was then rolled back.
type OwnershipCheck struct {
	Entry     home.RestoredEntry
	isForeign atomic.Bool // the original's history has another entry there, which does not change
}

// IsOwn reports whether a copy of a log, which ends at entry `last`, has the restored ledger's entry.
func (o *OwnershipCheck) IsOwn(last uint64, digest func(seq uint64) (events.Digest, error)) bool {
	if o.Entry.Seq == 0 || last < o.Entry.Seq || o.isForeign.Load() {
		return false
	}
	sha, err := digest(o.Entry.Seq)
	o.isForeign.Store(err == nil && sha != "" && sha != o.Entry.SHA256)
	return sha == o.Entry.SHA256
}

// readWithheldBackup returns the end of a withheld backup if this ledger wrote it, and otherwise an
// empty mark. A drill does not depend on the original's backup, so an error is not reported.
func readWithheldBackup(ctx context.Context, d *site.Directory, owner *OwnershipCheck) marks.Mark {
	if location := d.Config.WithheldBackup(); location != "" && !owner.isForeign.Load() {
		m, _ := ReadBackupMark(ctx, location, d.Home.LedgerID())
		if owner.IsOwn(m.Seq, func(seq uint64) (events.Digest, error) { return ReadBackupDigest(ctx, location, seq) }) {
			return m
		}
	}
	return marks.Mark{}
}

// An ArchiveMarkReader reads the end of a ledger's archive.
type ArchiveMarkReader struct {
	Ledger events.LedgerID
	home   *home.Home // nil if there is no data directory yet
	Dir    string     // the configured directory, if any
	// Withheld is nil unless the original of a restored ledger may be writing the archive.
	Withheld *OwnershipCheck
	dated    atomic.Pointer[marks.Mark]
	// searched maps the digest of a manifest to the result of isSignedAfterGap.
	searched sync.Map
}

func NewArchiveMarkReader(d *site.Directory) *ArchiveMarkReader {
	r := &ArchiveMarkReader{Ledger: d.Home.LedgerID(), home: d.Home, Dir: d.Config.Archive.Dir}
	if d.Config.Archive.IsWithheld() {
		r.Withheld = &OwnershipCheck{Entry: d.Config.RestoredEntry()}
	}
	return r
}

// An ArchiveMark is the end of an archive.
type ArchiveMark struct {
	marks.Mark
	Manifest *archive.Manifest // nil if the mark is empty
	// IsUnverified is set if this node has no key with which to check the manifest's signature.
	IsUnverified bool
}

// Digest returns the digest of an archived entry.
func (a ArchiveMark) Digest(seq uint64) (events.Digest, error) {
	if seq > a.Seq {
		return "", nil
	}
	bodies, err := archive.NewSegments(a.Location).Bodies(a.Manifest.Event(a.Location), seq, 1)
	if err != nil {
		return "", err
	}
	return events.DigestBytes(bodies[0]), nil
}

// Read is like ReadEnd, but the mark is also empty if the archive belongs to the original of a
// restored ledger.
func (r *ArchiveMarkReader) Read(head aggregate.Head, minLast uint64) (ArchiveMark, error) {
	if r.Withheld == nil || isCopyBeforeGap(r.home) {
		return r.ReadEnd(head, minLast)
	}
	if !r.Withheld.isForeign.Load() {
		if end, _ := r.ReadEnd(head, minLast); r.Withheld.IsOwn(end.Seq, end.Digest) {
			return end, nil
		}
	}
	return ArchiveMark{Mark: marks.Mark{Kind: marks.Archive}}, nil
}

// ReadEnd returns the archive's newest intact manifest as a mark, so that a damaged manifest cannot
// hide a rollback. The mark is empty if that manifest ends before entry minLast. An error means
// that the archive as a whole is missing.
func (r *ArchiveMarkReader) ReadEnd(head aggregate.Head, minLast uint64) (ArchiveMark, error) {
	dir := cmp.Or(r.Dir, head.Archived.Dir)
	end := ArchiveMark{Mark: marks.Mark{Kind: marks.Archive, Location: dir}}
	if dir == "" {
		return end, nil
	}
	if found, err := archive.HasSegments(dir); err != nil {
		return end, err
	} else if !found && head.Archived.Last > 0 {
		return end, errors.New("it contains no segments")
	}
	keys := r.signingKeys(head)
	for m, err := range archive.Manifests(dir) {
		if err != nil {
			return end, err
		}
		if m.Last < minLast {
			break
		}
		if m.LedgerID != r.Ledger {
			continue
		}
		isAuthentic := m.Event(dir).ManifestSHA256 == head.Archived.ManifestSHA256 || m.IsSignedBy(keys...)
		if !isAuthentic && len(keys) > 0 {
			if isAuthentic, err = r.isSignedAfterGap(dir, m, head.Archived.Last+1); err != nil {
				return end, err
			} else if !isAuthentic {
				continue
			}
		}
		at, damage := r.date(head.Clock, dir, m)
		if errors.Is(damage, objectstore.ErrUnavailable) { // a guessed time could cause distrust
			return end, damage
		}
		if isAuthentic || damage == nil {
			end.Seq, end.SHA256, end.Time, end.Manifest, end.IsUnverified = m.Last, m.LastSHA256, at, m, !isAuthentic
			break
		}
	}
	return end, nil
}

// isSignedAfterGap reports whether the archived entries, starting at `from`, confirm a gap with the
// key that signed a manifest. No earlier key endorses such a key, so a directory that was rolled back
// to before the confirmation does not know it.
func (r *ArchiveMarkReader) isSignedAfterGap(dir string, m *archive.Manifest, from uint64) (bool, error) {
	newest, segments := m.Event(dir), archive.NewSegments(dir)
	if known, ok := r.searched.Load(newest.ManifestSHA256); ok {
		isSigned, _ := known.(bool)
		return isSigned, nil
	}
	for from <= m.Last {
		bodies, err := segments.Bodies(newest, from, math.MaxInt)
		if errors.Is(err, objectstore.ErrUnavailable) {
			return false, err
		} else if err != nil {
			return false, nil //nolint:nilerr // the file may be restored, so the result is not kept
		}
		if slices.ContainsFunc(bodies, func(body []byte) bool {
			keys := confirmedKeys(body)
			return len(keys) > 0 && m.IsSignedBy(keys...)
		}) {
			break
		}
		from += uint64(len(bodies))
	}
	r.searched.Store(newest.ManifestSHA256, from <= m.Last)
	return from <= m.Last, nil
}

// confirmedKeys returns the signing keys that an encoded entry introduces by confirming a gap.
func confirmedKeys(body []byte) (keys []checkpoint.Verifier) {
	if !bytes.Contains(body, []byte(events.TypeLedgerRecovered)) {
		return nil
	}
	s, _ := events.Open(body)
	for i := range s.Events {
		if d, ok := s.Events[i].Data.(events.LedgerRecovered); ok && d.Confirmed != nil {
			if key, err := checkpoint.ParseVerifier(d.Confirmed.HeadKey); err == nil {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// signingKeys returns the keys that the directory or the log knows to have signed for the ledger.
func (r *ArchiveMarkReader) signingKeys(head aggregate.Head) (keys []checkpoint.Verifier) {
	if r.home != nil {
		keys, _ = r.home.HeadKeys() // a joined node may have none
	}
	for _, c := range head.Keys {
		for _, text := range []string{c.Former, c.PublicKey} {
			if key, err := checkpoint.ParseVerifier(text); err == nil && c.Key == events.KeyOfHeads {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// date returns the time of a segment's last entry. If the segment is damaged, it returns the time
// at which the manifest was written, which is later.
func (r *ArchiveMarkReader) date(clock aggregate.Clock, dir string, m *archive.Manifest) (at events.Instant, damage error) {
	if known := r.dated.Load(); known != nil && known.SHA256 == m.LastSHA256 {
		return known.Time, nil
	}
	bodies, err := archive.NewSegments(dir).Bodies(m.Event(dir), m.Last, 1)
	if errors.Is(err, objectstore.ErrUnavailable) {
		return 0, err
	}
	if err != nil || events.DigestBytes(bodies[0]) != m.LastSHA256 {
		return clock.LedgerTime(cmp.Or(m.Written(dir), site.Now().Wall)), cmp.Or(err, archive.ErrAltered)
	}
	at = archive.HeaderOf(bodies[0]).Time
	r.dated.Store(&marks.Mark{SHA256: m.LastSHA256, Time: at})
	return at, nil
}

// ReadStreamMarks returns the newest entries that the feed and the signed heads refer to. After an
// error, it still returns the marks that it could read.
func ReadStreamMarks(ctx context.Context, js jetstream.JetStream, of events.LedgerID) (all []marks.Mark, failed error) {
	for _, name := range []string{wire.FeedStream, wire.HeadStream} {
		var m marks.Mark
		stream, err := js.Stream(ctx, name)
		switch {
		case err != nil:
		case name == wire.HeadStream:
			m, err = readHeadsMark(ctx, js, of)
		case stream.CachedInfo().Config.Metadata[feed.MadeFor] == string(of):
			m, err = readFeedMark(ctx, js)
		}
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) && !errors.Is(err, jetstream.ErrMsgNotFound) {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
		}
		all = append(all, m)
	}
	return slices.DeleteFunc(all, func(m marks.Mark) bool { return m.Seq == 0 }), failed
}

// readHeadsMark returns an empty mark if the newest message is not a head of the ledger.
func readHeadsMark(ctx context.Context, js jetstream.JetStream, of events.LedgerID) (m marks.Mark, err error) {
	note, err := heads.Newest(ctx, js)
	if h, invalid := heads.Read(note); invalid == nil && h.LedgerID == of {
		m = marks.Mark{Kind: marks.Heads, Seq: h.Position.Seq, SHA256: h.Entry, Time: h.Time}
	}
	return m, err
}

// readFeedMark returns an empty mark if the newest message is not an event.
func readFeedMark(ctx context.Context, js jetstream.JetStream) (m marks.Mark, err error) {
	last, err := beside.AtLeader(ctx, js, wire.FeedStream, beside.Request{LastFor: wire.FeedPrefix + ">"})
	if err != nil {
		return m, err
	}
	var event struct {
		Time events.Instant `json:"time"`
	}
	at, invalid := events.ParsePosition(last.Header.Get(feed.HeaderPosition))
	if sha := last.Header.Get(feed.HeaderEntrySHA256); invalid == nil && events.ValidDigest(sha) && json.Unmarshal(last.Data, &event) == nil {
		m = marks.Mark{Kind: marks.Feed, Seq: at.Seq, SHA256: events.Digest(sha), Time: event.Time}
	}
	return m, nil
}

// MarksOfPeers returns the marks that the running nodes have reported, and whether any of those
// nodes trusts the log.
func MarksOfPeers(peers []marks.Peer) (all []marks.Mark, isTrusted bool) {
	for _, p := range peers {
		isTrusted = isTrusted || p.Trusted
		for _, m := range p.Marks {
			m.Node = p.Node
			all = append(all, m)
		}
	}
	return all, isTrusted
}
