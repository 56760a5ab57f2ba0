package cli

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
)

// LoadStates returns the ledger state at each of the given log positions or times. If the log is
// damaged before one of those points, LoadStates returns the last readable state instead, along
// with a description of the damage.
func (s *LogSourceFlags) LoadStates(e *Env, points ...replay.Point) ([]replay.Moment, *eventlog.Distrust, error) {
	return s.FoldLog(e, replay.New(points...), func(*events.Stored) {})
}

// FoldLog reads the log into fold, passes each entry to `visit`, and returns the resulting states and any
// damage that it found.
func (s *LogSourceFlags) FoldLog(e *Env, fold *replay.Fold, visit func(*events.Stored)) ([]replay.Moment, *eventlog.Distrust, error) {
	log, err := s.openAsAuditor(e)
	if err != nil {
		return nil, nil, err
	}
	defer log.Close()
	return s.foldWholeLog(e, log, fold, visit)
}

func (s *LogSourceFlags) foldWholeLog(e *Env, log *logsource.Entries, fold *replay.Fold, visit func(*events.Stored)) ([]replay.Moment, *eventlog.Distrust, error) {
	applyEntry := s.prepareFold(e, fold)
	apply := func(stored *events.Stored) (bool, error) {
		visit(stored)
		return applyEntry(stored)
	}
	if s.IsCopy() {
		return finishFold(fold, readSoundEntries(e, log, apply))
	}
	return finishFold(fold, readEntries(e, log, "replay", 1, apply))
}

// prepareFold gives the fold a scratch store, and returns the function that applies an entry to it.
func (s *LogSourceFlags) prepareFold(e *Env, fold *replay.Fold) (apply func(*events.Stored) (more bool, err error)) {
	if !s.IsOwner { // a restore must fit on a machine that is sized for the node
		RaiseMemoryLimitForReplay()
	}
	var scratchErr error
	scratch := home.ScratchStore()
	fold.Relieve = func(state *aggregate.State) error {
		scratchErr = verify.HintScratchSpace(scratch.Relieve(state))
		return scratchErr
	}
	e.AddCleanup(func() error {
		err := firstReadError(fold.Cut())
		return errors.Join(err, scratch.Close())
	})
	return func(stored *events.Stored) (bool, error) {
		err := fold.Entry(stored)
		if _, isBeyond := errors.AsType[*replay.BeyondError](err); err != nil && scratchErr == nil && !isBeyond {
			err = &eventlog.Distrust{Reason: err.Error(), Seq: stored.Seq}
		}
		return !fold.Done(), err
	}
}

// finishFold returns the states of a fold whose reading of the log has ended with err.
func finishFold(fold *replay.Fold, err error) ([]replay.Moment, *eventlog.Distrust, error) {
	if damage, ok := errors.AsType[*eventlog.Distrust](err); ok {
		return fold.Cut(), damage, nil
	}
	if err != nil {
		return nil, nil, err
	}
	moments, err := fold.Moments()
	return moments, nil, err
}

// firstReadError returns the first error that occurred while reading a record from any of the given
// states. If there is such an error, the output that was produced from those states is incomplete.
func firstReadError(moments []replay.Moment) error {
	for _, m := range moments {
		if err := m.State.Unread(); err != nil {
			return err
		}
	}
	return nil
}

// ReportDamage prints the position at which the log became unreadable, and returns an error that
// carries the exit code. It returns nil if d is nil. Call it after printing the output for the
// readable part of the log.
func (e *Env) ReportDamage(d *eventlog.Distrust) error {
	if d == nil {
		return nil
	}
	refusal, code := ClassifyError(d)
	next := "for details, run " + e.Suggest(e.addCopy(hint.New("verify", "")))
	if d.Newer {
		next = clierr.StartNewer
	}
	if d.Seq > 0 {
		next = "the output only covers the part of the log before entry " + words.Number(int64(d.Seq)) + "; " + next
	}
	e.printError(refusal, true, next)
	return code
}

// DerefAll returns the values that the items point to.
func DerefAll[T any](items []*T) []T {
	out := make([]T, 0, len(items))
	for x := range slices.Values(items) {
		out = append(out, *x)
	}
	return out
}
