package effects

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// These are the reasons why the payload of a selected effect is not shredded.
const (
	skipsUnfinished       = "the effect has not finished, and may still need its payload; repeat this command once it has"
	skipsUnfinishedSharer = "another attempt of the step has not finished, and may still need the payload; repeat this command once it has"
	skipsCollected        = "the effect has been collected, so this command cannot reach its data; the node itself deletes the protected " +
		"payload and the stored responses, at the latest when they expire, and records no erasure"
	skipsUnprotected = "the payload is unprotected, so it stays in the log"
	erasedResponses  = skipsUnprotected + "; only the stored responses were erased"
)

// A ShredResult is the output of `payload shred` with filters.
type ShredResult struct {
	Count int `json:"count"` // the effects whose data was erased now
	// AlreadyGone counts those whose payload had expired or been erased, possibly with an attempt in Count.
	AlreadyGone int     `json:"already_gone"`
	Skipped     backlog `json:"skipped"`
	// Unconfirmed counts the effects that failed or got no reply, or were not requested after that.
	Unconfirmed int             `json:"unconfirmed,omitzero"`
	MayOmit     []wire.Omission `json:"may_omit,omitempty"`
}

// A shredSelection has every effect whose data a shred of the filter's matches would erase.
type shredSelection struct {
	effects   backlog
	payloads  map[events.EffectID]loggedPayload
	omissions []wire.Omission
	sharers   int // the effects that do not match, but share their payload with one that does
	notDone   int
}

// A loggedPayload is what an effect's history shows of its payload.
type loggedPayload struct {
	ref        string // empty if the payload is unprotected
	isShredded bool
}

// shredMatches lists only once, so that it shreds no effect that began to match after the question.
func (c *payloadShredCmd) shredMatches(e *cli.Env, l *client.Client, r wire.ListRequest) error {
	matches, omissions, err := c.listMatches(e, l, r)
	if err != nil {
		return err
	}
	s := &shredSelection{payloads: map[events.EffectID]loggedPayload{}, omissions: omissions}
	if err := s.addMatches(e, l, matches); err != nil {
		return err
	}
	if len(s.effects.open()) > 0 {
		if err := e.RequireConsent(c.Yes, "Erase the data?", func(p *cli.Page) { s.printConsequences(e, p, !c.Yes) }); err != nil {
			return err
		}
	}
	result := ShredResult{AlreadyGone: len(s.effects.done()), MayOmit: omissions}
	// One at a time, because attempts share a payload, and each erasure rewrites a block.
	err = s.effects.apply(e, 1, func(step *backlogStep) error {
		x, err := l.Shred(e.Ctx, wire.EffectReasonRequest{EffectID: step.EffectID, Reason: c.Reason})
		if err == nil {
			err = checkShredIsRecorded(e.Ctx, l, x)
		}
		switch {
		case err != nil:
			return err
		case s.payloads[step.EffectID].ref == "":
			return wire.NewError(wire.IllegalTransition, erasedResponses)
		case x.Repeat:
			result.AlreadyGone++
		default:
			result.Count++
		}
		return nil
	})
	return s.report(e, result, err)
}

// listMatches returns the effects that match r, oldest first, and why there may be others.
func (c *payloadShredCmd) listMatches(e *cli.Env, l *client.Client, r wire.ListRequest) (matches []wire.Effect, omissions []wire.Omission, _ error) {
	if err := checkAttentionFilter(e, l, r); err != nil {
		return nil, nil, err
	}
	exceptions := newExceptionReader(e, l)
	err := paging.EachPage(e.Ctx, l, r, func(page wire.List[wire.Effect]) (err error) {
		if c.Exception != nil {
			err = exceptions.filter(&page, *c.Exception)
		}
		matches, omissions = append(matches, page.Items...), mergeOmissions(omissions, page.MayOmit)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	if c.Reason != "" && slices.ContainsFunc(matches, func(x wire.Effect) bool { return string(x.Reason) == c.Reason }) {
		return nil, nil, clierr.Usage("--reason states why the data is erased, and does not filter by the reason code "+c.Reason, "omit it, or describe the reason in other words")
	}
	if len(matches) == 0 {
		facts := lookUpFacts(e.Ctx, l, r, c.LocalUsers())
		if why := e.ExplainOperation(r.Operation, facts.operations); why != "" {
			return nil, nil, clierr.Usage(why, "")
		}
		explainEmptyList(e, r, c.Tenant(), facts)
	}
	for _, o := range omissions {
		e.Note("warning: %s%s", cli.Sanitize(words.Omission(o)), remedyForOmission(e, o, r, ""))
	}
	noteOmittedSubtasks(e, l, r)
	if status, err := l.Status(e.Ctx); err == nil && status.Intake.Waiting > 0 {
		e.Note("warning: requests that are still in the queue are not included; repeat this command once they are decided")
	}
	slices.Reverse(matches)
	return matches, omissions, nil
}

// addMatches also adds the attempts that share a match's payload, because the ledger erases their data with it.
func (s *shredSelection) addMatches(e *cli.Env, l *client.Client, matches []wire.Effect) error {
	bars, isAdded := cli.NewProgress(e.Err), map[events.EffectID]bool{}
	defer bars.Close()
	for i, match := range matches {
		bars.UpdateBar("effects", uint64(i+1), uint64(len(matches)))
		if isAdded[match.EffectID] {
			continue
		}
		sharers, err := s.findSharers(e, l, match)
		if err != nil {
			return fmt.Errorf("nothing was shredded, because the effect %s cannot be read: %w", match.EffectID, err)
		}
		isNeeded := slices.ContainsFunc(sharers, func(x wire.Effect) bool { return !x.Collected && !x.State.Terminal() })
		for _, x := range sharers {
			if !isAdded[x.EffectID] {
				s.add(&x, isNeeded)
			}
			isAdded[x.EffectID] = true
		}
	}
	s.sharers = len(s.effects) - len(matches)
	return nil
}

func (s *shredSelection) add(x *wire.Effect, isNeeded bool) {
	step, payload := newBacklogStep(x, x.Position), s.payloads[x.EffectID]
	switch {
	case x.Collected && payload.ref == "":
		step.skip(skipsUnprotected)
	case x.Collected && payload.isShredded:
		step.isDone = true
	case x.Collected:
		step.skip(skipsCollected)
	case !x.State.Terminal():
		step.skip(skipsUnfinished)
	case isNeeded:
		step.skip(skipsUnfinishedSharer)
	case x.NotDone != nil && payload.ref != "" && !payload.isShredded:
		s.notDone++
	}
	s.effects = append(s.effects, step)
}

// findSharers returns x, and the other attempts of its step that have the same protected payload.
func (s *shredSelection) findSharers(e *cli.Env, l *client.Client, x wire.Effect) ([]wire.Effect, error) {
	own, err := s.readPayload(e, l, x.EffectID)
	sharers, isOnlyAttempt := []wire.Effect{x}, x.RetryNumber == 0 && x.LatestAttempt == ""
	if err != nil || own.ref == "" || isOnlyAttempt || x.Collected {
		return sharers, err
	}
	first := events.CausalID(display.OriginalCausalID(&x))
	for n, name := 1, first; ; n, name = n+1, aggregate.AttemptName(first, n+1) {
		other, err := l.Get(e.Ctx, wire.GetRequest{RunID: x.RunID, CausalID: name})
		if err != nil {
			return nil, err
		}
		if other.EffectID != x.EffectID && !other.Collected {
			payload, err := s.readPayload(e, l, other.EffectID)
			if err != nil {
				return nil, err
			}
			if payload.ref == own.ref {
				sharers = append(sharers, other)
			}
		}
		if other.EffectID == cmp.Or(x.LatestAttempt, x.EffectID) {
			return sharers, nil
		}
	}
}

func (s *shredSelection) readPayload(e *cli.Env, l *client.Client, id events.EffectID) (loggedPayload, error) {
	payload, isRead := s.payloads[id]
	if isRead {
		return payload, nil
	}
	pages, err := connect.History(e.Ctx, l, id)
	if err != nil {
		return payload, err
	}
	for _, page := range pages {
		for _, item := range page.Items {
			ev, _ := item.Open() // an event that cannot be decoded is no erasure
			if d, ok := ev.Data.(events.Prepared); ok {
				payload.ref = d.PayloadRef
			}
			if ev.Type != events.TypeCollected {
				payload.isShredded = ev.Type == events.TypePayloadShredded
			}
		}
	}
	s.payloads[id] = payload
	return payload, nil
}

func countEffects(n int) string { return words.Count(n, "effect", "effects") }

func (s *shredSelection) printConsequences(e *cli.Env, p *cli.Page, showsSkipped bool) {
	open := s.effects.open()
	p.Field("selected", countEffects(len(open))+", whose stored responses and protected payloads the ledger loses permanently")
	open.eachGroup(func(step *backlogStep) string { return string(step.operation) }, func(name string, group backlog) {
		p.Row("", name, countEffects(len(group)))
	})
	if s.sharers > 0 {
		p.Field("note", "the selection includes "+words.Count(s.sharers, "other attempt", "other attempts")+" with the same payload as a match")
	}
	if unprotected := open.where(func(step *backlogStep) bool { return s.payloads[step.EffectID].ref == "" }); len(unprotected) > 0 {
		p.Field("warning", "for "+countEffects(len(unprotected))+", "+skipsUnprotected)
	}
	if s.notDone > 0 {
		p.Field("warning", words.Count(s.notDone, "step is", "steps are")+" not done, and effectd retry cannot send a step without its payload")
	}
	if showsSkipped { // the result names them too
		s.printSkipped(e, p, "skips")
	}
}

func (s *shredSelection) printSkipped(e *cli.Env, p *cli.Page, label string) {
	why := func(step *backlogStep) string { return e.RestateRefusal(step.Error) }
	s.effects.skipped().eachGroup(why, func(text string, group backlog) {
		p.Field(label, countEffects(len(group))+": "+p.AddConnectionFlags(text))
		view.PrintStepNames(p, group.names(), "--json lists them all")
	})
}

// report fails unless the payload of every effect that can match is gone.
func (s *shredSelection) report(e *cli.Env, r ShredResult, err error) error {
	r.Skipped, r.Unconfirmed = s.effects.skipped(), len(s.effects.open())
	e.Show(r, func(p *cli.Page) {
		p.Field("shredded", countEffects(r.Count))
		if r.AlreadyGone > 0 {
			p.Field("already gone", countEffects(r.AlreadyGone)+", whose payload had expired or been erased, possibly with another attempt")
		}
		s.printSkipped(e, p, "skipped")
		if r.Unconfirmed > 0 {
			p.Field("unconfirmed", countEffects(r.Unconfirmed))
		}
	})
	if r.Count+r.AlreadyGone > 0 {
		e.Note("note: exposed fields, resources, business keys and step names stay in the log. %s", remainingCopiesNotice)
	}
	switch {
	case err != nil:
		return clierr.Hint(err, "once the cause is fixed, run the same command again")
	case len(s.omissions) > 0:
		return errors.New("other effects may match, because the search was incomplete")
	case len(s.effects) == 0:
		return errors.New("nothing was shredded, because no effect matches")
	case len(r.Skipped) > 0:
		return cli.ExitRefused
	}
	return nil
}
