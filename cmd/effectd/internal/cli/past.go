package cli

import (
	"errors"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// FromLogFlag holds the --from-log flag, which keeps a question about the past from using checkpoints.
type FromLogFlag struct {
	FromLog bool `name:"from-log" help:"Read a past state from the log alone, instead of starting from one of the node's checkpoints."`
}

// Past has the ledger's states at some points. Read them in [Past.Ask].
type Past struct {
	Moments []replay.Moment
	// Damage is set if the log is unreadable before one of the points, which then has the last readable state.
	Damage *eventlog.Distrust

	env     *Env
	source  *LogSourceFlags
	points  []replay.Point
	scratch *projector.Scratch // nil unless the moments come from a checkpoint
}

// LoadPast replays the log up to the points, from a checkpoint if the flag and the source allow that.
func (f FromLogFlag) LoadPast(e *Env, s *LogSourceFlags, points ...replay.Point) (*Past, error) {
	log, err := s.openAsAuditor(e)
	if err != nil {
		return nil, err
	}
	p := &Past{env: e, source: s, points: points}
	start, scratch := f.OpenCheckpoint(e, s, log.Log, points...)
	if start == nil {
		defer log.Close()
		p.Moments, p.Damage, err = s.foldWholeLog(e, log, replay.New(points...), func(*events.Stored) {})
		return p, err
	}
	RaiseMemoryLimitForReplay()
	p.scratch = scratch
	e.AddCleanup(p.closeCheckpoint)
	fold := replay.NewFrom(start, points...)
	fold.Relieve = scratch.Relieve
	var foldErr error
	err = readEntries(e, log, "replay", start.State().Seq()+1, func(stored *events.Stored) (bool, error) {
		foldErr = fold.Entry(stored)
		return foldErr == nil && !fold.Done(), nil
	})
	log.Close()
	if _, isBeyond := errors.AsType[*replay.BeyondError](foldErr); isBeyond {
		return nil, foldErr
	}
	if foldErr != nil {
		return p, p.reloadFromLog(foldErr)
	}
	NoteCheckpoint(e, start)
	p.Moments, p.Damage, err = finishFold(fold, err)
	return p, err
}

// OpenCheckpoint returns the newest checkpoint before the points, or nil. Only the data directory has
// checkpoints. The caller must close the scratch store of a checkpoint.
func (f FromLogFlag) OpenCheckpoint(e *Env, s *LogSourceFlags, log eventlog.Log, points ...replay.Point) (replay.Checkpoint, *projector.Scratch) {
	if f.FromLog || log == nil || s.Resolver().IsRemote() {
		return nil, nil
	}
	h, err := home.Open(s.Data, "")
	if err != nil {
		return nil, nil
	}
	start, scratch, err := h.OpenCheckpoint(e.Ctx, log, points...)
	if err != nil {
		noteUnusableCheckpoint(e, err)
	}
	return start, scratch
}

// NoteCheckpoint tells the user that an answer relies on a checkpoint, whose content the log does not prove.
func NoteCheckpoint(e *Env, c replay.Checkpoint) {
	e.Note("note: started from the node's checkpoint at position %s; to rely only on the log, pass --from-log", c.State().Head().Last)
}

func noteUnusableCheckpoint(e *Env, cause error) {
	e.Note("note: reading only the log, because a checkpoint cannot be used: %s", Sanitize(cause.Error()))
}

// Ask calls question, which reads p.Moments and must not print anything. If a record of the checkpoint
// turns out to be unreadable, Ask replays the whole log, and calls question again.
func (p *Past) Ask(question func()) error {
	question()
	unread := firstReadError(p.Moments)
	if unread == nil || p.scratch == nil {
		return unread
	}
	if err := p.reloadFromLog(unread); err != nil {
		return err
	}
	return p.Ask(question)
}

// Then returns the state at the last point.
func (p *Past) Then() replay.Moment { return p.Moments[len(p.Moments)-1] }

func (p *Past) reloadFromLog(cause error) (err error) {
	noteUnusableCheckpoint(p.env, cause)
	_ = p.closeCheckpoint() // it repeats the cause
	p.Moments, p.Damage, err = p.source.LoadStates(p.env, p.points...)
	return err
}

func (p *Past) closeCheckpoint() error {
	if p.scratch == nil {
		return nil
	}
	err := errors.Join(firstReadError(p.Moments), p.scratch.Close())
	p.scratch = nil
	return err
}
