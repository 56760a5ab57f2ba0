package cli

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// EffectChoiceFlags name an effect, a step or a run, for the commands that read the log. Each of
// those commands also accepts the effect as an argument.
type EffectChoiceFlags struct {
	EffectFlag string `name:"effect" placeholder:"ID" help:"Show only this effect, given by its ID, idempotency key or intent_sha256 digest. Same as the argument."`
	RunID      string `name:"run-id" placeholder:"ID" help:"Show only this run."`
	CausalID   string `name:"step" aliases:"causal-id" placeholder:"ID" help:"Show only this step of the run in --run-id."`
}

// ParseChoice combines the flags with the effect in the command's argument. A run belongs to the
// given tenant, or else to that of the source's user.
func (f *EffectChoiceFlags) ParseChoice(e *Env, s *LogSourceFlags, argument, tenant string) (*EffectChoice, error) {
	if err := e.RefuseCopyAsArgument(argument); err != nil {
		return nil, err
	}
	if argument != "" && f.EffectFlag != "" && argument != f.EffectFlag {
		return nil, clierr.Usage("the argument and --effect name different effects", "give only one of them")
	}
	c := &EffectChoice{EffectRef: EffectRef{Effect: cmp.Or(argument, f.EffectFlag), RunID: f.RunID, CausalID: f.CausalID}, Tenant: events.Tenant(tenant), isInCopy: s.IsCopy()}
	if c.RunID != "" && c.Tenant == "" {
		c.Tenant = s.Tenant()
	}
	if c.CausalID != "" && c.RunID+c.Effect == "" {
		return nil, clierr.Usage("--step requires --run-id, because a step's name is unique only within its run", "add --run-id RUN")
	}
	if !c.IsEffect() {
		return c, nil
	}
	return c, c.Validate()
}

// IsEffectName reports whether text has the form of an effect's ID, idempotency key or intent
// digest.
func IsEffectName(text string) bool {
	_, err := ulid.ParseStrict(text)
	return err == nil || text != "" && (&EffectRef{Effect: text}).BuildGetRequest().EffectID == ""
}

// An EffectChoice is an effect, a step, a run or nothing.
type EffectChoice struct {
	EffectRef
	Tenant events.Tenant // may be empty unless a run is named

	isInCopy    bool
	isFound     bool                     // see [EffectChoice.isMissing]
	escapedStep string                   // a step of the run that differs from the named one only by its escapes
	otherTenant events.Tenant            // one that has a run of the same name
	lookalikes  map[events.EffectID]bool // steps of their own that are named like an attempt of this one
}

// IsEffect reports whether an effect or a step is named.
func (c *EffectChoice) IsEffect() bool { return c.Effect != "" || c.CausalID != "" }

// IsRun reports whether a whole run is named.
func (c *EffectChoice) IsRun() bool { return c.RunID != "" && !c.IsEffect() }

// IsIndirect reports whether the effect is named by its idempotency key or its intent.
func (c *EffectChoice) IsIndirect() bool { return c.Effect != "" && c.BuildGetRequest().EffectID == "" }

// Matches reports whether the next event of a log concerns the choice, which must not be indirect.
func (c *EffectChoice) Matches(ev *events.Event) bool {
	isMatch := c.matches(ev)
	if isMatch && (c.Tenant == "" || ev.Tenant == c.Tenant) {
		c.isFound = true
	}
	return isMatch
}

// isMissing reports whether something is named that no event has matched so far.
func (c *EffectChoice) isMissing() bool { return !c.isFound && (c.IsEffect() || c.IsRun()) }

func (c *EffectChoice) matches(ev *events.Event) bool {
	switch {
	case c.Effect != "":
		return concerns(ev, events.EffectID(c.Effect))
	case c.RunID == "":
		return true
	case !c.isInRun(ev):
		return false
	}
	if step := string(ev.CausalID); strings.Contains(step, "%") && slices.Contains(escapedSteps(c.CausalID), step) {
		c.escapedStep = step
	}
	return c.IsRun() || string(ev.CausalID) == c.CausalID || c.isOfLaterAttempt(ev)
}

func (c *EffectChoice) isInRun(ev *events.Event) bool {
	if c.RunID == "" || string(ev.RunID) != c.RunID {
		return false
	}
	if ev.Tenant != c.Tenant {
		c.otherTenant = ev.Tenant
	}
	return ev.Tenant == c.Tenant
}

// isOfLaterAttempt relies on the step's name unless it has seen the effect being prepared.
func (c *EffectChoice) isOfLaterAttempt(ev *events.Event) bool {
	n, err := strconv.Atoi(strings.TrimPrefix(string(ev.CausalID), c.CausalID+"#"))
	if err != nil || n < 2 || ev.CausalID != aggregate.AttemptName(events.CausalID(c.CausalID), n) {
		return false
	}
	if p, isPrepared := ev.Data.(events.Prepared); isPrepared && p.Binding.Retry == nil {
		if c.lookalikes == nil {
			c.lookalikes = map[events.EffectID]bool{}
		}
		c.lookalikes[ev.EffectID] = true
	}
	return !c.lookalikes[ev.EffectID]
}

// NotFound returns the error for a choice that no event concerns, given the state at the end of the
// log.
func (c *EffectChoice) NotFound(end *aggregate.State, isTrusted bool) error {
	err := wire.NoSuchEffect()
	if c.IsRun() {
		err = wire.NoSuchRun()
	}
	err = end.ExplainAbsence(err, isTrusted)
	switch {
	case c.escapedStep != "":
		return withEscapedStep(err, c.escapedStep)
	case err.DueTo == wire.CauseGap, c.otherTenant == "" && c.isInCopy:
		return err
	case c.otherTenant == "":
		return clierr.Hint(err, "check the name; a request has no events while it is in the queue, or if it was refused without creating an effect")
	}
	return clierr.Hint(err, "only tenant %s was searched; another tenant has a run of this name, so try --tenant %s",
		Sanitize(string(c.Tenant)), Sanitize(hint.Quote(string(c.otherTenant))))
}

// checkUnambiguous is like the check in [GetUnambiguous], for a past state.
func (c *EffectChoice) checkUnambiguous(m replay.Moment) error {
	r := c.BuildGetRequest()
	rival, hasRival := RivalKeyRequest(r)
	if !hasRival {
		return nil
	}
	if x, _ := m.Find(c.Tenant, rival); x != nil && x.ByCaller {
		return NewAmbiguousStepError(r, cmp.Or(x.LatestAttempt, x.EffectID))
	}
	return nil
}

// Narrow limits a part of the ledger to the choice. A step gives one part for each of its attempts
// as of m, newest first. Any other choice gives one part.
func (c *EffectChoice) Narrow(part replay.Part, m replay.Moment) ([]replay.Part, error) {
	switch {
	case c.IsRun():
		part.Tenant, part.RunID = c.Tenant, events.RunID(c.RunID)
		return []replay.Part{part}, c.checkRunExists(m)
	case c.CausalID == "" && !c.IsIndirect():
		part.Effect = events.EffectID(c.Effect)
		return []replay.Part{part}, nil
	}
	if err := c.checkUnambiguous(m); err != nil {
		return nil, err
	}
	x, refusal := m.Find(c.Tenant, c.BuildGetRequest())
	if refusal != nil {
		return nil, SuggestEscapedStepAt(m, c.Tenant, c.BuildGetRequest(), MissingAt(refusal, m))
	}
	part.Effect = x.EffectID
	parts := []replay.Part{part}
	for c.NamesLaterAttempts(x) && part.Effect != x.LatestAttempt {
		next, refusal := m.Named(x.Tenant, x.RunID, aggregate.AttemptName(x.CausalID, len(parts)+1))
		if refusal != nil {
			return nil, MissingAt(refusal, m)
		}
		part.Effect = next.EffectID
		parts = append(parts, part)
	}
	slices.Reverse(parts)
	return parts, nil
}

func (c *EffectChoice) checkRunExists(m replay.Moment) error {
	if m.State.Run(c.Tenant, events.RunID(c.RunID)) != nil {
		return nil
	}
	err := MissingAt(wire.NoSuchRun(), m)
	if m.State.HasGapDuring(0, 0) {
		return err
	}
	return clierr.Hint(err, "check the name, the point and --tenant; only tenant %s was searched", Sanitize(string(c.Tenant)))
}

// MissingAt adds the position of a past state to a not-found error, and a warning if that state has a gap.
func MissingAt(refusal *wire.Error, m replay.Moment) error {
	if refusal.DueTo == wire.CauseGap { // the position would read as that of the gap
		return refusal
	}
	refusal.Message += " at " + m.Position().String()
	return m.State.ExplainAbsence(refusal, true)
}
