package trust

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/fork"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// Sources is what [Gather] can read. Every field but Ledger is optional.
type Sources struct {
	Facts
	Ledger events.LedgerID
	Dir    *site.Directory
	Memory marks.Memory
	JS     jetstream.JetStream
	// IsQuick leaves out the running nodes, the feed and the signed heads.
	IsQuick bool
	// UsesNotedBackup adds the backup that a leader has recorded on the stream, if it can be read.
	UsesNotedBackup bool

	// Log is compared with the marks. Without it, they are only read.
	Log  eventlog.Log
	Head aggregate.Head // of the newest state that has been folded from some version of the log

	Archive  *ArchiveMarkReader
	Withheld *OwnershipCheck // saves reading the original's backup again
	Forks    *fork.Finder    // saves reading both sides of a fork again
	Known    []marks.Mark    // further marks
	// Unanchored stands in for an anchor that has been lost or rolled back. If it has the projection's
	// mark, Projected is required.
	Unanchored []marks.Mark
	Projected  *aggregate.State
}

// SourcesOf returns the sources that a data directory has without its log.
func SourcesOf(d *site.Directory, memory marks.Memory) Sources {
	return Sources{Facts: Facts{IsShared: d.Options.NATSURL != ""}, Ledger: d.Home.LedgerID(), Dir: d, Memory: memory,
		Forks: &fork.Finder{}, Archive: NewArchiveMarkReader(d), Withheld: &OwnershipCheck{Entry: d.Config.RestoredEntry()}}
}

// StandIns returns the marks for [Sources.Unanchored]. On an embedded server, [ReadPlace] checks the
// directory's mark instead.
func (s *Sources) StandIns(projected aggregate.Head) []marks.Mark {
	if s.IsShared {
		return []marks.Mark{ProjectionMark(projected), ReadDirectoryMark(s.Dir)}
	}
	return []marks.Mark{ProjectionMark(projected)}
}

// Gather reads the marks, and then compares the log with them. Damage that it finds becomes the
// evidence's fault. An error means that the comparison could not be made, and proves nothing.
func Gather(ctx context.Context, s Sources) (*Evidence, error) {
	g := gathering{s, &Evidence{Facts: s.Facts, IsJoining: s.Dir == nil, Unanchored: s.Unanchored}}
	if errors.Is(s.Fault, events.ErrNewer) {
		g.found.CompareErr = s.Fault
		return g.found, nil
	}
	if s.Dir != nil {
		g.readDirectory(ctx)
	}
	err := g.compare(ctx)
	g.found.CompareErr = err
	if err != nil && s.Fault == nil {
		if !errors.Is(err, eventlog.ErrUntrusted) {
			return nil, err
		}
		g.found.Fault = err
	}
	if s.Place.NeedsConfirmation() || len(g.found.AllConflicts()) > 0 {
		g.found.isCopy = s.Dir != nil && !s.IsShared && isCopy(s.Dir)
	}
	if g.found.Fault != nil || len(g.found.AllConflicts()) > 0 {
		g.assessBackup(ctx)
	}
	if g.Forks != nil && g.found.mayHaveForked() {
		g.found.Fork, g.found.Clock = g.Forks.Find(ctx, g.Log, g.found.Conflicts), g.Head.Clock
	}
	return g.found, nil
}

type gathering struct {
	Sources
	found *Evidence
}

func (g *gathering) add(all ...marks.Mark) { g.found.Marks = append(g.found.Marks, all...) }

func (g *gathering) history() marks.Stream { return marks.Stream{Log: g.Log, Known: g.Head} }

// readDirectory reads the node's backup, and the marks that it has used before.
func (g *gathering) readDirectory(ctx context.Context) {
	d, e := g.Dir, g.found
	e.AnchorDir, e.Commands = site.AnchorDir(d.Options, d.Home), NewCommands(d)
	former := readFormerMarks(ctx, d, g.Memory)
	if d.Config.Backup == "" {
		e.Backup = readWithheldBackup(ctx, d, g.Withheld)
	} else {
		e.Backup, e.BackupErr = ReadBackupMark(ctx, d.Config.Backup, g.Ledger)
		if e.Backup.Seq == 0 && g.isBackupRequired() {
			g.addUnread(e.Backup, cmp.Or(e.BackupErr, errors.New("it is missing or empty")))
		}
	}
	g.add(slices.Concat(former, []marks.Mark{g.Anchor}, readOutsideMarks(d, g.Memory), g.Known, []marks.Mark{e.Backup})...)
	for _, m := range former {
		if m.Kind == marks.Backup && e.Backup.Location == "" {
			e.Backup = m
		}
	}
}

func (g *gathering) isBackupRequired() bool {
	if g.Memory.RequiresBackup(g.Dir.Config.Backup, g.Head) {
		return true
	}
	if g.found.BackupErr == nil || g.Head.Format < 4 || g.Memory.BackupForgotten {
		return false
	}
	// A location that this node has not used yet may be another name of one that the ledger has used.
	return g.Memory.Backup != "" || g.Dir.Home.Joined()
}

// addUnread adds a required mark that cannot be read, unless an operator has just given it up.
func (g *gathering) addUnread(m marks.Mark, err error) {
	if g.Dir != nil && !slices.Contains(ForgetRequests(g.Dir), m.Kind) {
		g.found.Unread = append(g.found.Unread, Unread{Mark: m, Err: err})
	}
}

func (g *gathering) compare(ctx context.Context) (err error) {
	if g.JS != nil && !g.IsQuick {
		if err := g.readServer(ctx); err != nil {
			return err
		}
	}
	g.add(g.Memory.Disputed...)
	stream := eventlog.Status{FirstSeq: 1}
	if g.Log != nil {
		if stream, err = g.Log.Status(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(g.readArchive(ctx, stream), g.readNotes(ctx, stream)); err != nil || g.Log == nil {
		return err
	}
	r, err := marks.Compare(ctx, g.history(), g.found.Marks...)
	if err != nil {
		return err
	}
	g.found.Result = r
	if len(r.Conflicts) > 0 {
		return nil
	}
	return g.compareUnanchored(ctx)
}

// StreamsTimeout limits how long a node that can repeat a comparison waits for the feed and the
// signed heads.
const StreamsTimeout = 3 * time.Second

// readServer reads the marks of the other running nodes, the feed and the signed heads.
func (g *gathering) readServer(ctx context.Context) error {
	if g.IsShared {
		peers, err := marks.Peers{Conn: g.JS.Conn(), Ledger: g.Ledger}.Ask(ctx)
		if err != nil {
			return err
		}
		running, isTrusted := MarksOfPeers(slices.DeleteFunc(peers, g.isSelf))
		g.found.HasTrustedPeer = isTrusted
		g.add(running...)
	}
	if g.Dir != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, StreamsTimeout)
		defer cancel()
	}
	published, err := ReadStreamMarks(ctx, g.JS, g.Ledger)
	g.found.StreamsErr = err
	g.add(published...)
	return nil
}

func (g *gathering) isSelf(p marks.Peer) bool { return g.Dir != nil && p.Node == g.Dir.Name() }

// readNotes reads what the nodes have recorded on a shared stream.
func (g *gathering) readNotes(ctx context.Context, stream eventlog.Status) error {
	if !g.IsShared || g.JS == nil {
		return nil
	}
	notes, err := marks.ReadNotes(ctx, g.JS)
	if g.Log == nil && errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	g.add(notes.Disputed...)
	g.found.IsRestoring = notes.Restore != nil && notes.Restore.Store == stream.Fingerprint(g.Ledger)
	if g.UsesNotedBackup && notes.Backup != "" {
		// The backup may be on another machine, or need credentials that this node lacks.
		end, _ := ReadBackupMark(ctx, notes.Backup, g.Ledger)
		g.add(end)
	}
	return nil
}

// readArchive reads the end of the archive, unless the stream itself proves that the log extends
// beyond it.
func (g *gathering) readArchive(ctx context.Context, stream eventlog.Status) error {
	if g.Archive == nil {
		return nil
	}
	end, err := g.Archive.Read(g.Head, stream.FirstSeq)
	if err != nil && g.Memory.RequiresArchive(g.Head) {
		g.addUnread(end.Mark, err)
	}
	g.found.HasReadArchive = err == nil && end.Location != "" && g.Archive.Withheld == nil && stream.Purgeable
	if !end.IsUnverified {
		g.add(end.Mark)
		return nil
	}
	if g.Dir == nil || g.Log == nil { // the node's next start makes the comparison
		return nil
	}
	// Such a manifest is either foreign or proof of a rollback, and only the key can tell which. A
	// node without a signing key therefore treats the archive as unreadable if it does not match the
	// log. Other nodes ignore a manifest with an unknown key, unless the archived entries confirm a
	// gap with that key.
	r, err := marks.Compare(ctx, g.history(), end.Mark)
	if len(r.Conflicts) > 0 {
		g.found.Unread = append(g.found.Unread, Unread{Mark: end.Mark, NeedsKey: g.Dir.Home.HeadKeyFile()})
	}
	return err
}

// compareUnanchored compares the log with the unanchored marks. A mark is kept until the anchor
// reaches it, which does not happen while the node cannot write.
func (g *gathering) compareUnanchored(ctx context.Context) error {
	r, err := marks.Compare(ctx, g.history(), g.Unanchored...)
	if err != nil {
		return err
	}
	g.found.Unanchored = slices.DeleteFunc(r.Contained, func(m marks.Mark) bool { return m.Seq <= g.Anchor.Seq && m.Time <= g.Anchor.Time })
	if len(r.Conflicts) == 1 && r.Conflicts[0].Kind == marks.Projection && hasEveryClaim(ctx, g.Log, g.Projected.Reading()) {
		g.found.LostDecisions = r.Conflicts
	} else {
		g.found.Conflicts = r.Conflicts
	}
	return nil
}

// hasEveryClaim reports whether a log is known to contain the newest claim of a state, and therefore
// all of them.
func hasEveryClaim(ctx context.Context, log eventlog.Log, state *aggregate.State) bool {
	newest, isKnown := state.LastClaimed()
	if !isKnown || newest == nil {
		return isKnown
	}
	s, err := eventlog.Seen(ctx, log, newest.Claim.Position.Seq)
	return err == nil && slices.ContainsFunc(s.Events, func(ev events.Event) bool {
		return ev.Type == events.TypeDispatched && ev.EffectID == newest.ID && ev.Time == newest.Claim.At
	})
}
