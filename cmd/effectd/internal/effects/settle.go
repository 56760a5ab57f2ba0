package effects

import (
	"cmp"
	"encoding/json/v2"
	"errors"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// SettleCmd records the outcome of an effect whose outcome was unknown, based on evidence that the
// operator provides.
type SettleCmd struct {
	cli.Target
	optionalEffectRef
	From        string            `type:"path" placeholder:"FILE" help:"Settle the unknown effects in a file from \"effectd list --csv\" or \"effectd match --write-unknown\". Skips those that have changed since, and frees no key of a call that may still be running. Each settlement is signed."`
	Encoding    table.Encoding    `placeholder:"NAME" help:"With --from: encoding in which the file was saved, as a WHATWG label (default: UTF-8, or UTF-16 with a byte order mark)."`
	Outcome     string            `required:"" enum:"succeeded,failed,partial,no_effect" help:"Outcome that the evidence proves. \"succeeded\", \"partial\" and \"failed\" all charge the maximum cost, unless you pass --cost. \"no_effect\" means that nothing happened, and charges nothing. Do not settle an effect if you are unsure of its outcome."`
	Cost        cli.AmountsFlag   `sep:"none" placeholder:"UNIT=N" help:"What the effect cost. A unit that you omit is charged the effect's maximum cost, even if the outcome is \"failed\"; an accepted job keeps its charge instead. Money can be written in its currency, as in USD=12.50."`
	ProviderRef string            `name:"provider-ref" placeholder:"REF" help:"The service's ID for the action, such as a charge ID. Later evidence is compared with it."`
	Source      string            `placeholder:"TEXT" help:"Source of the evidence, such as the service's dashboard or records."`
	Reference   string            `placeholder:"TEXT" help:"Identifier of the evidence in that source, such as a transaction ID."`
	Who         string            `placeholder:"TEXT" help:"Person who checked the evidence (default: the current user)."`
	Audit       map[string]string `mapsep:"none" placeholder:"NAME=TEXT" help:"Set an audit field. Some operations require audit fields when the outcome is \"succeeded\"."`
	Cleanup     []string          `placeholder:"NAME" help:"Name of a cleanup step that you have verified. Some operations require this when the outcome is \"succeeded\"."`
	Evidence    string            `placeholder:"JSON" help:"Provide the evidence as a JSON document instead of using the individual evidence flags. The document can include additional fields. Pass inline JSON, @FILE, or - for standard input."`
	Sign        bool              `help:"Sign the settlement even if it does not release any budget. Settlements with the outcome \"no_effect\" or a cost below the maximum are always signed."`
	Yes         bool              `short:"y" help:"Sign without prompting for confirmation."`
}

// Validate checks that the evidence is provided either with `--evidence` or with individual flags
// such as `--source` and `--reference`, but not both. It is called by the kong parser.
func (c *SettleCmd) Validate() error {
	if err := c.validateSelection(); err != nil {
		return err
	}
	hasParts := c.Source+c.Reference+c.Who != "" || len(c.Audit)+len(c.Cleanup) > 0
	isMixed, isMissing := c.Evidence != "" && hasParts, c.From == "" && !c.hasEvidence()
	if isMixed || isMissing {
		return clierr.Usage("provide the evidence with both --source and --reference, or use --evidence without any other evidence flags", "")
	}
	return nil
}

func (c *SettleCmd) validateSelection() error {
	if c.From == "" && c.Encoding.String() != "" {
		return clierr.Usage("--encoding requires --from", "")
	}
	if c.From == "" {
		return c.EffectRef.Validate()
	}
	if c.EffectRef != (cli.EffectRef{}) || c.ProviderRef != "" {
		return clierr.Usage("--from cannot be combined with an effect ID, --run-id, --step or --provider-ref", "")
	}
	return nil
}

func (c *SettleCmd) hasEvidence() bool {
	hasBothParts := c.Source != "" && c.Reference != ""
	return hasBothParts || c.Evidence != ""
}

// buildRequest returns the request that the flags describe, without its effect.
func (c *SettleCmd) buildRequest(e *cli.Env, operator events.Actor) (r wire.SettleRequest, err error) {
	evidence := wire.OperatorEvidence{Who: cmp.Or(c.Who, string(operator)), Source: c.Source, Reference: c.Reference, Audit: c.Audit, Cleanup: c.Cleanup}
	r = wire.SettleRequest{Outcome: events.Outcome(c.Outcome), Evidence: evidence.Document(), ProviderRef: c.ProviderRef}
	if c.Evidence != "" {
		if r.Evidence, err = e.ReadJSON("evidence", c.Evidence); err != nil {
			return r, err
		}
		var cited map[string]any
		_ = json.Unmarshal(r.Evidence, &cited) // the ledger refuses anything but an object
		if err := cmp.Or(cli.CheckPlaceholder("evidence", cited["source"]), cli.CheckPlaceholder("evidence", cited["reference"])); err != nil {
			return r, err
		}
	}
	r.Cost, err = c.Cost.Resolve(e, "cost")
	return r, err
}

// Run implements the command.
func (c *SettleCmd) Run(e *cli.Env) error {
	return c.CallWithIdentity(e, events.RoleOperator, func(who connect.Identity, l *client.Client) error {
		if c.From != "" {
			return c.settleFrom(e, who, l)
		}
		err := c.settle(e, who, l)
		if refusal := (*wire.Error)(nil); errors.As(err, &refusal) && refusal.Code == wire.RevisionMismatch {
			return clierr.Hint(err, "before you decide again, see what has changed: %s", e.AddEffect(hint.New("history", ""), refusal.Effect))
		}
		return err
	})
}

// settle sends the settlement request to the ledger. The operator must sign a settlement that
// releases reserved budget. Any other settlement asks for confirmation only on a terminal.
func (c *SettleCmd) settle(e *cli.Env, who connect.Identity, l *client.Client) error {
	request, err := c.buildRequest(e, events.ActorOf(who.Tenant, who.Principal))
	if err != nil {
		return err
	}
	if request.EffectID, err = resolveForEvidence(e, &c.EffectRef, l, request.Evidence, false); err != nil {
		return err
	}
	// An operator who may settle but not observe can still send an unsigned settlement.
	x, unseen := l.Get(e.Ctx, wire.GetRequest{EffectID: request.EffectID})
	if refusal := x.CheckOmittedCost(request.Outcome, request.Cost); refusal != nil {
		return clierr.Hint(refusal, "check the service's records, and repeat the command with --cost UNIT=N")
	}
	var wasReviewed bool
	switch f := words.ForecastSettlement(&x, request.Outcome, request.Cost); {
	case c.Sign || f.NeedsSignature:
		if unseen != nil {
			return unseen
		}
		if err := c.sign(e, l, who, &x, &request); err != nil {
			return err
		}
		wasReviewed = !c.Yes
	case unseen == nil && !e.JSON:
		e.NotePage(func(p *cli.Page) { printSettlementForecast(p, &x, request.Outcome, request.Cost, f) })
		if x.IsSettleable() {
			if err := (cli.YesFlag{Yes: c.Yes}).Ask(e, "Record this outcome?", func(*cli.Page) {}); err != nil {
				return err
			}
			wasReviewed = cli.YesFlag{Yes: c.Yes}.Asks(e)
		}
	}
	if wasReviewed {
		request.UnchangedSince = x.Position.String()
	}
	x, err = l.Settle(e.Ctx, request)
	if err == nil {
		defer c.warnAboutDefaultCost(e, &x)
	}
	if needsProviderRef(err) {
		return clierr.Hint(err, "repeat the command with --provider-ref and the service's ID for the action")
	}
	return showEffect(e, &x, cli.MarkOutcomeUnknown(err), false)
}

func needsProviderRef(err error) bool {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	return isRefusal && refusal.Code == wire.InvalidRequest && refusal.Field == "provider_ref"
}

// warnAboutDefaultCost warns if x is charged for a failure only because --cost was omitted.
func (c *SettleCmd) warnAboutDefaultCost(e *cli.Env, x *wire.Effect) {
	if len(c.Cost) > 0 || x.Repeat || !isFailureWithCost(x) {
		return
	}
	key, correct := "", hint.New("correct", "%s --cost UNIT=0", x.EffectID)
	if x.BusinessKey != "" {
		key, correct = " and keeps its business key", correct.With("--release-key")
	}
	e.Note("warning: without --cost, the failed effect is charged %s%s; if it cost nothing, run: %s",
		e.Units().FormatAll(words.Charged(x)), key, correct.With("--source TEXT --reference TEXT"))
}

// sign shows the statement, prompts for confirmation, and adds the signature to r.
func (c *SettleCmd) sign(e *cli.Env, l *client.Client, who connect.Identity, x *wire.Effect, r *wire.SettleRequest) error {
	if err := who.CheckCanSign(); err != nil {
		return err
	}
	status, err := l.Status(e.Ctx)
	if err != nil {
		return err
	}
	s := policy.NewSettlement(status.LedgerID, events.ActorOf(who.Tenant, who.Principal), events.InstantOf(e.Now()), x, *r)
	f := words.ForecastSettlement(x, r.Outcome, r.Cost)
	if status.Format < 4 && !words.IsFree(f.Before) { // such a log keeps a job's charge, so the forecast would be wrong
		return cli.CheckLogFormat(&status)
	}
	show := func(p *cli.Page) { PrintSettlement(p, &s, x, r.Evidence, f) }
	if x.ByCaller && f.Caution != "" {
		err = e.RequireConsent(c.Yes, "Have the call and all work that it started ended, and do you sign this?", show)
	} else {
		err = e.Confirm(c.Yes, show)
	}
	if err != nil {
		return err
	}
	signed, err := who.Sign(s.Text())
	if err != nil {
		return err
	}
	r.Statement, r.Signature, r.PublicKey = signed.Statement, signed.Signature, signed.PublicKey
	return nil
}

// PrintSettlement prints the statement to sign, the settlement's impact on the budget, and every
// field of the evidence.
func PrintSettlement(p *cli.Page, s *policy.Settlement, x *wire.Effect, evidence events.Raw, f words.Forecast) {
	did := map[events.Outcome]string{events.OutcomeSucceeded: "succeeded", events.OutcomeFailed: "failed", events.OutcomePartial: "partially succeeded",
		events.OutcomeNoEffect: "had no effect"}
	p.Field("statement", string(x.Operation)+" "+x.Resource+" "+did[s.Outcome])
	printSettlementForecast(p, x, s.Outcome, *cmp.Or(s.Cost, new(events.Amounts)), f)
	p.Field("reference", s.ProviderRef)
	p.Field("evidence", display.Fields(evidence))
	p.Field("effect", string(s.EffectID))
	p.Field("binding", string(s.BindingDigest))
	p.Field("ledger", string(s.LedgerID))
	p.Field("signed by", string(s.Operator))
}

// printSettlementForecast prints what a settlement charges, and what happens to the business key.
// It prints nothing unless x is unknown or an unfinished job, because any other effect already has
// its final outcome.
func printSettlementForecast(p *cli.Page, x *wire.Effect, outcome events.Outcome, stated events.Amounts, f words.Forecast) {
	switch {
	case x.Means == events.MeansAccepted && x.Completion == nil:
		change := "instead of " + p.Cost(f.Before)
		if words.IsSameCost(f.Before, f.After) {
			change = "as already charged"
		}
		p.Field("charges", p.Cost(f.After)+" in total, "+change+" for the accepted job")
	case x.State != wire.StateUnknown:
		return
	case outcome == events.OutcomeNoEffect:
		p.Field("frees", p.Amounts(x.MaxCost))
	case words.IsSameCost(f.After, x.MaxCost) && !words.IsFree(f.After):
		p.Field("charges", p.Amounts(f.After)+" (the maximum cost)")
	default:
		p.Field("charges", p.Cost(f.After))
		p.Field("maximum cost", p.Amounts(x.MaxCost))
	}
	if f.ChargesFailureInFull(wire.SettleRequest{Outcome: outcome, Cost: stated}) {
		p.Field("WARNING", "the failure is charged in full; if it cost nothing, pass --cost UNIT=0, and if nothing happened at all, use --outcome no_effect")
	}
	if outcome == events.OutcomeSucceeded && words.IsFree(f.After) && !words.IsFree(x.MaxCost) {
		p.Field("WARNING", "a success counts as done, even at no cost; if the action came back, use effectd correct --release-key instead")
	}
	printDeferred(p, x)
	p.Field("WARNING", f.Caution)
	printOverrunWarnings(p, x, f)
	printKeyForecast(p, x, f)
}

// printOverrunWarnings warns about each new cost that is above the effect's maximum.
func printOverrunWarnings(p *cli.Page, x *wire.Effect, f words.Forecast) {
	for _, warning := range f.OverrunWarnings(x, func(u events.Unit) words.Units { return p.UnitsFor(u) }) {
		p.Field("WARNING", warning)
	}
}

func printKeyForecast(p *cli.Page, x *wire.Effect, f words.Forecast) {
	if f.Key != "" {
		p.Field("business key", x.BusinessKey+" "+f.Key)
	}
}
