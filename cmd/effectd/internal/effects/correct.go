package effects

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// CorrectCmd signs a correction of the cost of a settled effect, or records a return.
type CorrectCmd struct {
	cli.Target
	cli.EffectRef
	Cost        cli.AmountsFlag `sep:"none" placeholder:"UNIT=N" help:"The effect's new total cost in a unit. Other units keep their cost, or are zero with --release-key. Money can be written in its currency, as in USD=12.50."`
	ReleaseKey  bool            `help:"Record that the action does not stand, so that its step, or its key of once, can be requested again. Also releases a business key. --cost is then the fee that the service has kept. An unknown effect is recorded as performed and returned."`
	JobFinished bool            `help:"State that a job that the service reported after the settlement has finished. Use this only if its result does not arrive, and you have checked the service's records."`
	Source      string          `required:"" placeholder:"TEXT" help:"Source of the evidence, such as the service's dashboard or records."`
	Reference   string          `required:"" placeholder:"TEXT" help:"Identifier of the evidence in that source, such as a transaction ID."`
	Who         string          `placeholder:"TEXT" help:"Person who checked the evidence (default: the current user)."`
	Yes         bool            `short:"y" help:"Sign without prompting for confirmation."`
}

// Validate checks that there is something to correct. It is called by the kong parser.
func (c *CorrectCmd) Validate() error {
	if len(c.Cost) == 0 && !c.ReleaseKey && !c.JobFinished {
		return clierr.Usage("specify the effect's new total cost with --cost UNIT=N", "")
	}
	return c.EffectRef.Validate()
}

// Run implements the command.
func (c *CorrectCmd) Run(e *cli.Env) error {
	return c.CallWithIdentity(e, events.RoleOperator, func(who connect.Identity, l *client.Client) error { return c.correct(e, who, l) })
}

func (c *CorrectCmd) correct(e *cli.Env, who connect.Identity, l *client.Client) error {
	cost, err := c.Cost.Resolve(e, "cost")
	if err != nil {
		return err
	}
	status, err := l.Status(e.Ctx)
	if err != nil {
		return err
	}
	operator := events.ActorOf(who.Tenant, who.Principal)
	evidence := wire.OperatorEvidence{Who: cmp.Or(c.Who, string(operator)), Source: c.Source, Reference: c.Reference}.Document()
	id, err := resolveForEvidence(e, &c.EffectRef, l, evidence, c.ReleaseKey)
	if err != nil {
		return err
	}
	x, err := l.Get(e.Ctx, wire.GetRequest{EffectID: id})
	if err != nil {
		return err
	}
	r := wire.CorrectRequest{EffectID: x.EffectID, Cost: c.completeCost(cost, &x), ReleaseKey: c.ReleaseKey, JobFinished: c.JobFinished, Evidence: evidence}
	var refusal *wire.Error
	x.Repeat, refusal = words.CheckCorrection(&x, r)
	if refusal != nil {
		return showEffect(e, &x, explainUncorrectable(refusal, &x), false)
	}
	if x.Repeat {
		defer pointToWayPastGap(e, &x, status.Gaps)
		return showEffect(e, &x, nil, false)
	}
	if err := who.CheckCanSign(); err != nil {
		return err
	}
	s := policy.NewCorrection(status.LedgerID, operator, 0, &x, r) // issued after the prompt
	if err := e.Confirm(c.Yes, func(p *cli.Page) { printCorrection(p, &s, &x, r) }); err != nil {
		return err
	}
	if !c.Yes {
		r.UnchangedSince = x.Position.String()
	}
	s.IssuedAt = events.InstantOf(e.Now())
	signed, err := who.Sign(s.Text())
	if err != nil {
		return err
	}
	r.Statement, r.Signature, r.PublicKey = signed.Statement, signed.Signature, signed.PublicKey
	corrected, err := client.Call[wire.CorrectRequest, wire.Effect](e.Ctx, l, wire.EffectCorrect, r)
	if corrected.Fate == wire.FateDone && isPartlyTakenBack(words.ForecastCorrectRequest(&x, r)) {
		defer e.Note("  → the step still counts as paid; only if the whole payment came back, and this cost is the service's fee, run this, "+
			"and then again with that --cost: %s", suggestReturn(x.EffectID))
	}
	defer pointToWayPastGap(e, &corrected, status.Gaps)
	return showEffect(e, &corrected, explainCorrection(cli.MarkOutcomeUnknown(err), &x), false)
}

// completeCost adds the units that a release sets to zero. Without a cost, --job-finished confirms the current one.
func (c *CorrectCmd) completeCost(stated events.Amounts, x *wire.Effect) events.Amounts {
	if len(stated) > 0 && !c.ReleaseKey {
		return stated
	}
	cost := events.Amounts{}
	for _, units := range []events.Amounts{x.MaxCost, x.Cost, x.Charged} {
		for unit := range units {
			cost[unit] = x.Charged[unit]
			if c.ReleaseKey {
				cost[unit] = 0
			}
		}
	}
	delete(cost, aggregate.UnitEffects)
	maps.Copy(cost, stated)
	return cost
}

// isPartlyTakenBack reports whether a correction lowers a cost, but not to zero.
func isPartlyTakenBack(f words.Forecast) bool {
	for u, n := range f.After {
		if n < f.Before[u] {
			return !words.IsFree(f.After)
		}
	}
	return false
}

const onlyIfReturned = "only if the whole action came back, add --cost for any fee that the service has kept, and run: %s"

// suggestReturn returns the command that records the return of an effect.
func suggestReturn(id events.EffectID) hint.Command {
	return hint.New("correct", "%s --release-key --source TEXT --reference TEXT", id)
}

// explainUncorrectable adds the next step to an error of [words.CheckCorrection].
func explainUncorrectable(refusal *wire.Error, x *wire.Effect) error {
	switch {
	case x.Operation == "":
		return clierr.Hint(refusal, "to see what was recorded, run: %s", hint.New("history", "%s", x.EffectID))
	case x.State == wire.StateUnknown:
		return clierr.Hint(refusal, onlyIfReturned+"\n  → only if nothing came back, record the proven outcome: %s", suggestReturn(x.EffectID),
			hint.New("settle", "%s --outcome OUTCOME --source TEXT --reference TEXT", x.EffectID))
	case refusal.Code == wire.RevisionMismatch:
		return clierr.Hint(refusal, "review the effect with %s; to record this cost again, pass a new --reference", hint.New("get", "%s", x.EffectID))
	}
	return refusal
}

// explainCorrection adds the next step to the errors whose usual hint does not fit a correction.
func explainCorrection(err error, x *wire.Effect) error {
	var refusal *wire.Error
	if !errors.As(err, &refusal) {
		return err
	}
	if refusal.Code == wire.InvalidRequest && refusal.Field == "release_key" {
		return clierr.Hint(err, onlyIfReturned, suggestReturn(x.EffectID))
	}
	if refusal.Code == wire.IllegalTransition && refusal.Field == "" && x.State == wire.StateUnknown { // as in log format 8
		// With a cost of zero in the settlement, a returned payment would count as done.
		return clierr.Hint(err, "first record the success, without --cost: %s; then repeat this command",
			hint.New("settle", "%s --outcome succeeded --source TEXT --reference TEXT", x.EffectID))
	}
	switch refusal.Code {
	case wire.PolicyDenied:
		if x.State == wire.StateUnknown {
			return clierr.Hint(err, `for an unknown effect, the policy must permit both Action::"correct" and Action::"settle"; ask the ledger's owner`)
		}
		return clierr.Hint(err, `a policy that was created before 0.4.0 lacks this action; the owner can add Action::"correct" to the `+
			`actions of "operators-oversee" in policy.cedar, and then run: %s`, hint.New("policy apply", ""))
	case wire.RevisionMismatch:
		return clierr.Hint(err, "review the effect with %s, and run this command again if the correction is still right", hint.New("get", "%s", x.EffectID))
	case wire.ApprovalInvalid:
		return clierr.Hint(err, "check that the key belongs to this operator and that this machine's clock is right")
	}
	return err
}

// printCorrection prints the statement to sign, and what it changes.
func printCorrection(p *cli.Page, s *policy.Correction, x *wire.Effect, r wire.CorrectRequest) {
	f := words.ForecastCorrectRequest(x, r)
	p.Field("correction", strconv.Itoa(s.Number)+" of "+string(x.Operation)+" "+x.Resource)
	p.Field("state", words.State(x))
	printDeferred(p, x)
	if x.State == wire.StateUnknown {
		f.Before = x.MaxCost
		p.Field("maximum cost", p.Cost(f.Before))
	} else {
		p.Field("old cost", p.Cost(f.Before))
	}
	if r.ReleaseKey && !words.IsFree(f.After) {
		p.Field("new cost", p.Cost(f.After)+", a fee; the action itself does not stand")
	} else {
		p.Field("new cost", p.Cost(f.After))
	}
	for _, u := range slices.Sorted(maps.Keys(s.Cost)) {
		if s.Cost[u] != f.Before[u] {
			p.Field("change", p.UnitsFor(u).FormatChange(u, f.Before[u], s.Cost[u]))
		}
	}
	if s.JobFinished {
		p.Field("job", "has finished, and can no longer perform the action")
	}
	p.Field("WARNING", f.Caution)
	printOverrunWarnings(p, x, f)
	printKeyForecast(p, x, f)
	if r.ReleaseKey && x.BusinessKey == "" {
		p.Field("releases", "you state that the action does not stand; if its step is requested again, the action is performed again")
	}
	for i := len(x.Contradicted) - x.ContradictionsOpen; i < len(x.Contradicted); i++ {
		p.Field("closes", describeContradiction(p, &x.Contradicted[i]))
	}
	p.Field("evidence", display.Fields(r.Evidence))
	p.Field("effect", string(s.EffectID))
	p.Field("binding", string(s.BindingDigest))
	p.Field("ledger", string(s.LedgerID))
	p.Field("signed by", string(s.Operator))
}
