package main

import (
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// asOf lets a command that reads answer from the log, as of any point of it. The
// reader needs the key of an auditor, and sees every tenant.
type asOf struct {
	AsOf string `name:"as-of" placeholder:"SEQ.N|TIME|1h" help:"Show it as it was after this event or entry of the log, or at this time; read from the log."`
}

// then is the state at that point.
func (a *asOf) then(e *env, t target) (replay.Moment, *eventlog.Distrust, error) {
	return (&source{target: t}).moment(e, "--as-of", a.AsOf)
}

// moments are the states at points of a log. A log that cannot be read up to them gives
// what is before the damage, and the damage.
func (s *source) moments(e *env, points ...replay.Point) ([]replay.Moment, *eventlog.Distrust, error) {
	return s.fold(e, replay.New(points...))
}

func (s *source) fold(e *env, fold *replay.Fold) ([]replay.Moment, *eventlog.Distrust, error) {
	hurry()
	var full error
	scratch := home.ScratchStore()
	fold.Relieve = func(state *aggregate.State) error {
		full = verify.HintScratchSpace(scratch.Relieve(state))
		return full
	}
	e.after = append(e.after, func() error {
		err := unreadIn(fold.Cut())
		return errors.Join(err, scratch.Close())
	})
	err := s.read(e, "replay", func(stored *events.Stored) (bool, error) {
		err := fold.Entry(stored)
		var beyond *replay.BeyondError
		if err != nil && full == nil && !errors.As(err, &beyond) {
			err = &eventlog.Distrust{Reason: err.Error(), Seq: stored.Seq}
		}
		return !fold.Done(), err
	})
	var damage *eventlog.Distrust
	if errors.As(err, &damage) {
		return fold.Cut(), damage, nil
	}
	if err != nil {
		return nil, nil, err
	}
	moments, err := fold.Moments()
	return moments, nil, err
}

// unreadIn is why something was missing in what was shown of moments.
func unreadIn(moments []replay.Moment) error {
	for _, m := range moments {
		if err := m.State.Unread(); err != nil {
			return err
		}
	}
	return nil
}

// moment is the state at one point, named by a flag.
func (s *source) moment(e *env, flag, text string) (replay.Moment, *eventlog.Distrust, error) {
	point, err := pointOf(flag, text, e.now())
	if err != nil {
		return replay.Moment{}, nil, err
	}
	moments, damage, err := s.moments(e, point)
	if err != nil {
		return replay.Moment{}, nil, err
	}
	return moments[0], damage, nil
}

func damageOf(d *eventlog.Distrust) *wire.Damage {
	if d == nil {
		return nil
	}
	return &wire.Damage{Seq: d.Seq, Reason: d.Reason}
}

// damaged says where a log could not be read any further, after what is before that
// was shown; nil if it could.
func (e *env) damaged(d *eventlog.Distrust) error {
	if d == nil {
		return nil
	}
	refusal, code := classify(d)
	next := "effectd verify says more"
	if d.Newer {
		next = clierr.StartNewer
	}
	if d.Seq > 0 {
		next = "what is shown ends before entry " + number(int64(d.Seq)) + "; " + next
	}
	e.explain(refusal, true, next)
	return code
}
