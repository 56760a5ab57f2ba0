package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// Inspect returns the verdict of the node that is running in a data directory, or else the verdict
// that a node would reach there. It changes nothing, and fails if a node could not start at all.
//
// Inspect does not read every entry. A caller that has the log open passes it, together with any
// damage that it has found. Both may be nil.
func Inspect(ctx context.Context, opts site.Options, log eventlog.Log, damage error) (_ trust.Verdict, err error) {
	d, err := site.ReadDirectory(opts)
	if err != nil {
		return trust.Verdict{}, err
	}
	if stopped, ok := log.(stoppedLog); ok {
		if stopped.damage != nil {
			return judgeStopped(ctx, d, stopped.connections, nil, stopped.damage)
		}
		return judgeStopped(ctx, d, stopped.connections, stopped.Stream, damage)
	}
	if errors.Is(home.Unlocked(d.Home.Dir()), home.ErrLocked) {
		return judgeRunning(ctx, d, log, damage)
	}
	n, err := openOffline(d.Options)
	if err != nil {
		return trust.Verdict{}, err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	switch log, err := n.openLog(ctx); {
	case err == nil:
		return judgeStopped(ctx, d, n.connections, log, damage)
	case errors.Is(err, eventlog.ErrUntrusted):
		return judgeStopped(ctx, d, n.connections, nil, err)
	default:
		return trust.Verdict{}, err
	}
}

// judgeRunning returns the verdict that the running node has published. If that node is writing, it
// judges what the node may not have noticed yet.
func judgeRunning(ctx context.Context, d *site.Directory, log eventlog.Log, damage error) (trust.Verdict, error) {
	node, err := nodefile.Read(d.Home.Dir())
	if err != nil || node.Cause != "" || log == nil {
		return trust.Verdict{Cause: node.Cause, Reason: node.Reason, Remedy: node.Remedy}, err
	}
	if node.External {
		d.Options.NATSURL, d.Options.NKeyFile, d.Options.NATS = node.NATSURL, node.NKeyFile, node.Settings()
	}
	e, err := gatherBeside(ctx, d, log, damage)
	if err != nil {
		return trust.Verdict{}, err
	}
	return trust.Judge(e), nil
}

// gatherBeside gathers the evidence that can be read without the directory's lock or a server.
func gatherBeside(ctx context.Context, d *site.Directory, log eventlog.Log, damage error) (*trust.Evidence, error) {
	memory, _ := marks.LoadMemory(d.Home.Dir()) // a node reports a damaged file
	s := trust.SourcesOf(d, memory)
	mark, err := trust.ReadAnchor(d)
	s.Log, s.Fault, s.Anchor, s.AnchorErr, s.HasPassedMarks = log, damage, trust.AnchorMark(mark), err, true
	return trust.Gather(ctx, s)
}

// CheckMarks compares a log with the backup and the archive of a data directory, and with the marks
// that have conflicted with it before. It returns a conflict as a *eventlog.Distrust that includes
// the next step. It skips marks that it cannot read, and works whether or not a node is running.
func CheckMarks(ctx context.Context, opts site.Options, log eventlog.Log) error {
	d, err := site.ReadDirectory(opts)
	if d == nil { // a node reports invalid settings
		return err
	}
	e, err := gatherBeside(ctx, d, log, nil)
	if err != nil {
		return err
	}
	if len(e.Conflicts) == 0 {
		return e.Fault
	}
	conflict := trust.NewConflictError("log", e.Conflicts)
	if left := trust.CheckNotLeft(d); left != nil {
		conflict.Reason += "; " + left.Error()
	} else if d.Home.Elsewhere() && !e.IsShared {
		conflict.Reason += "; run effectd recover with --nats"
	} else if v := trust.Judge(e); v.Cause == wire.CauseFork {
		conflict.Reason += "; " + strings.Join(v.Choices(), "; ")
	} else if v.Remedy != "" {
		conflict.Reason += "; unless you have a newer copy of the log, run: " + v.Remedy
	}
	return conflict
}

// judgeStopped returns the verdict that a node would reach at its start. The connections and the log
// are nil if they could not be opened.
func judgeStopped(ctx context.Context, d *site.Directory, conns *site.Connections, log eventlog.Log, damage error) (v trust.Verdict, err error) {
	memory, err := marks.LoadMemory(d.Home.Dir())
	if err = cmp.Or(err, trust.CheckNotMoved(d), CheckNotMigrating(d)); err != nil {
		return v, err
	}
	s := trust.SourcesOf(d, memory)
	if conns != nil {
		s.JS = conns.JS
	}
	projected, closeProjection := readProjection(d)
	defer closeProjection()
	s.Projected, s.Head, s.Unanchored = projected, projected.Head(), s.StandIns(projected.Head())
	mark, err := trust.ReadAnchor(d)
	s.Log, s.Anchor, s.AnchorErr = log, trust.AnchorMark(mark), err
	if log == nil {
		s.Fault = trust.WithAnchorPosition(damage, mark)
	} else {
		s.Fault = cmp.Or(damage, catchUp(ctx, &s, mark))
		if s.Fault != nil && !errors.Is(s.Fault, eventlog.ErrUntrusted) {
			return v, s.Fault
		}
	}
	if s.Place, err = trust.ReadPlace(d, s.Head); err != nil {
		return v, err
	}
	e, err := trust.Gather(ctx, s)
	if err != nil {
		return v, err
	}
	return trust.Judge(e), nil
}

// readProjection returns the state in a stopped node's projection, which is empty if a node would
// rebuild it. It opens a copy, because opening a projection changes its files.
func readProjection(d *site.Directory) (_ *aggregate.State, release func()) {
	scratch, err := home.NewScratch()
	if err != nil {
		return aggregate.New(), func() {}
	}
	var p *projector.Projection
	if err = projector.CloneScratch(scratch.Dir(), d.Home.ProjectionDir()); err == nil {
		p, err = OpenProjection(scratch.Dir(), d.Home.LedgerID(), projector.Options{Logger: d.Options.Logger})
	}
	if err != nil {
		return aggregate.New(), func() { _ = scratch.Remove() }
	}
	return p.State(), func() { _, _ = p.Close(), scratch.Remove() }
}

// catchUp checks the log's store against the anchor, and advances s.Head to the end of the log. It
// applies only the events on which a verdict depends, so it needs no space for effects.
func catchUp(ctx context.Context, s *trust.Sources, mark anchor.Mark) (err error) {
	if s.AnchorErr == nil {
		if mark, err = trust.FollowMigration(ctx, s.Log, nil, mark); err == nil {
			_, err = trust.CheckFingerprint(ctx, s.Log, mark)
		}
		if err != nil {
			return err
		}
	}
	r, err := marks.Compare(ctx, marks.Stream{Log: s.Log}, trust.ProjectionMark(s.Head))
	if err != nil || len(r.Conflicts) > 0 {
		return err
	}
	state := aggregate.New()
	if len(r.Contained) > 0 {
		state = s.Projected.Branch()
	}
	last, err := s.Log.Last(ctx)
	if err != nil {
		return err
	}
	err = site.ForEachEntry(ctx, s.Log, state.Seq()+1, last, func(e events.Stored) (bool, error) {
		for i := range e.Events {
			switch e.Events[i].Data.(type) {
			case events.LedgerOpened, events.LedgerRecovered, events.Archived, events.KeyChanged:
				state.ApplyEvent(&e, i)
			default:
			}
		}
		state.Seal(e.Seq, e.SHA256, e.Time)
		return true, nil
	})
	s.Head = state.Head()
	return err
}

// CheckNotMigrating returns [ErrMigrating] if a migration of the log's stream has not finished.
func CheckNotMigrating(d *site.Directory) error {
	if site.PathExists(d.Home.MigrationFile()) {
		return fmt.Errorf("%s: %w; run that command again", d.Home.Dir(), ErrMigrating)
	}
	return nil
}
