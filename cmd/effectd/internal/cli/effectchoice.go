package cli

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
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
// given tenant, or else to that of the target's user.
func (f *EffectChoiceFlags) ParseChoice(argument string, t *Target, tenant string) (*EffectChoice, error) {
	if argument != "" && f.EffectFlag != "" && argument != f.EffectFlag {
		return nil, clierr.Usage("the argument and --effect name different effects", "give only one of them")
	}
	c := &EffectChoice{EffectRef: EffectRef{Effect: cmp.Or(argument, f.EffectFlag), RunID: f.RunID, CausalID: f.CausalID}, Tenant: events.Tenant(tenant)}
	if c.RunID != "" && c.Tenant == "" {
		c.Tenant = t.Tenant()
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
	switch {
	case c.Effect != "":
		return concerns(ev, events.EffectID(c.Effect))
	case c.RunID == "":
		return true
	case !c.isInRun(ev):
		return false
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

// NotFound returns the error for a choice that no event concerns.
func (c *EffectChoice) NotFound() error {
	err := wire.NoSuchEffect()
	if c.IsRun() {
		err = wire.NoSuchRun()
	}
	if c.otherTenant == "" {
		return clierr.Hint(err, "check the name; a request has no events while it is in the queue, or if it was refused without creating an effect")
	}
	return clierr.Hint(err, "only tenant %s was searched; another tenant has a run of this name, so try --tenant %s",
		Sanitize(string(c.Tenant)), Sanitize(display.ShellWord(string(c.otherTenant))))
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

// Narrow limits a part of the ledger to the choice. A step selects its latest attempt as of m.
func (c *EffectChoice) Narrow(part replay.Part, m replay.Moment) (replay.Part, error) {
	switch {
	case c.IsRun():
		if m.State.Run(c.Tenant, events.RunID(c.RunID)) == nil {
			return part, clierr.Hint(MissingAt(wire.NoSuchRun(), m), "check the name, the point and --tenant; only tenant %s was searched", Sanitize(string(c.Tenant)))
		}
		part.Tenant, part.RunID = c.Tenant, events.RunID(c.RunID)
		return part, nil
	case c.CausalID == "" && !c.IsIndirect():
		part.Effect = events.EffectID(c.Effect)
		return part, nil
	}
	if err := c.checkUnambiguous(m); err != nil {
		return part, err
	}
	x, refusal := m.Find(c.Tenant, c.BuildGetRequest())
	if refusal != nil {
		return part, MissingAt(refusal, m)
	}
	part.Effect = x.EffectID
	if c.NamesLaterAttempts(x) {
		part.Effect = x.LatestAttempt
	}
	return part, nil
}

// MissingAt adds the position of a past state to a not-found error, and a warning if that state has a gap.
func MissingAt(refusal *wire.Error, m replay.Moment) error {
	if refusal.DueTo == wire.CauseGap { // the position would read as that of the gap
		return refusal
	}
	refusal.Message += " at " + m.Position().String()
	return m.State.ExplainAbsence(refusal, true)
}
