package main

import (
	"cmp"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// settleCmd records the outcome of an effect whose outcome was unknown, based on evidence that the
// operator provides.
type settleCmd struct {
	target
	effectRef
	Outcome   string            `required:"" enum:"succeeded,failed,partial,no_effect" help:"Outcome that the evidence proves: ${enum}. Do not settle an effect if you are unsure of its outcome."`
	Source    string            `placeholder:"TEXT" help:"Source of the evidence, such as the service's dashboard or records."`
	Reference string            `placeholder:"TEXT" help:"Identifier of the evidence in that source, such as a transaction ID."`
	Who       string            `placeholder:"TEXT" help:"Person who checked the evidence (default: the current user)."`
	Audit     map[string]string `mapsep:"none" placeholder:"NAME=TEXT" help:"Set an audit field. Some operations require audit fields when the outcome is \"succeeded\"."`
	Cleanup   []string          `placeholder:"NAME" help:"Name of a cleanup step that you have verified. Some operations require this when the outcome is \"succeeded\"."`
	Evidence  string            `placeholder:"JSON" help:"Provide the evidence as a JSON document instead of using the individual evidence flags. The document can include additional fields. Pass inline JSON, @FILE, or - for standard input."`
	Sign      bool              `help:"Sign the settlement even if it does not release any budget. Settlements with the outcome \"no_effect\" are always signed."`
	Yes       bool              `short:"y" help:"Sign without prompting for confirmation."`
}

// Validate checks that the evidence is provided either with `--evidence` or with individual flags
// such as `--source` and `--reference`, but not both. It is called by the kong parser.
func (c *settleCmd) Validate() error {
	if err := c.effectRef.Validate(); err != nil {
		return err
	}
	parts := c.Source != "" && c.Reference != ""
	if none := c.Source == "" && c.Reference == "" && c.Who == "" && len(c.Audit)+len(c.Cleanup) == 0; c.Evidence == "" && !parts || c.Evidence != "" && !none {
		return clierr.Usage("provide the evidence with both --source and --reference, or use --evidence without any other evidence flags", "")
	}
	return nil
}

// Run implements the command.
func (c *settleCmd) Run(e *env) error {
	return c.callWithIdentity(e, events.RoleOperator, func(who connect.Identity, l *client.Client) error { return c.settle(e, who, l) })
}

// settle sends the settlement request to the ledger. If the outcome is `no_effect`, the operator
// must sign the request, because that outcome releases the effect's reserved budget.
func (c *settleCmd) settle(e *env, who connect.Identity, l *client.Client) error {
	operator := events.ActorOf(who.Tenant, who.Principal)
	evidence := c.evidenceFromFlags(operator)
	if c.Evidence != "" {
		var err error
		if evidence, err = e.readJSON("evidence", c.Evidence); err != nil {
			return err
		}
	}
	id, err := c.resolveID(e.ctx, l)
	if err != nil {
		return err
	}
	request := wire.SettleRequest{EffectID: id, Outcome: events.Outcome(c.Outcome), Evidence: evidence}
	if c.Sign || request.Outcome == events.OutcomeNoEffect {
		if err := c.sign(e, l, who, &request); err != nil {
			return err
		}
	}
	x, err := l.Settle(e.ctx, request)
	return e.showEffect(&x, markOutcomeUnknown(err), false)
}

// evidenceFromFlags builds the evidence document from the flags.
func (c *settleCmd) evidenceFromFlags(operator events.Actor) events.Raw {
	doc := map[string]any{"who": cmp.Or(c.Who, string(operator)), "source": c.Source, "reference": c.Reference}
	if len(c.Audit) > 0 {
		doc["audit"] = c.Audit
	}
	cleaned := map[string]bool{}
	for _, name := range c.Cleanup {
		cleaned[name] = true
	}
	if len(cleaned) > 0 {
		doc["cleanup"] = cleaned
	}
	return events.CanonicalOf(doc)
}

// sign shows the statement, prompts for confirmation, and adds the signature to r.
func (c *settleCmd) sign(e *env, l *client.Client, who connect.Identity, r *wire.SettleRequest) error {
	x, err := l.Get(e.ctx, wire.GetRequest{EffectID: r.EffectID})
	if err != nil {
		return err
	}
	status, err := l.Status(e.ctx)
	if err != nil {
		return err
	}
	s := policy.Settlement{V: events.Format, LedgerID: status.LedgerID, EffectID: x.EffectID, BindingDigest: x.BindingDigest, Outcome: r.Outcome,
		EvidenceSHA256: events.DigestBytes(r.Evidence), Operator: events.ActorOf(who.Tenant, who.Principal), IssuedAt: events.InstantOf(e.now())}
	if err := e.confirm(c.Yes, func(p *page) { printSettlement(p, &s, &x, r.Evidence) }); err != nil {
		return err
	}
	signed, err := who.Sign(s.Text())
	if err != nil {
		return err
	}
	r.Statement, r.Signature, r.PublicKey = signed.Statement, signed.Signature, signed.PublicKey
	return nil
}

// printSettlement prints the statement to sign, the settlement's impact on the budget, and every
// field of the evidence.
func printSettlement(p *page, s *policy.Settlement, x *wire.Effect, evidence events.Raw) {
	did := map[events.Outcome]string{events.OutcomeSucceeded: "succeeded", events.OutcomeFailed: "failed", events.OutcomePartial: "partially succeeded",
		events.OutcomeNoEffect: "had no effect"}
	p.field("statement", string(x.Operation)+" "+x.Resource+" "+did[s.Outcome])
	switch {
	case x.Means == events.MeansAccepted:
		p.field("frees", "nothing; the amount was charged when the service accepted the job, and is not refunded")
	case s.Outcome == events.OutcomeNoEffect:
		p.field("frees", formatAmounts(x.MaxCost))
	default:
		p.field("charges", formatAmounts(x.MaxCost))
	}
	p.field("evidence", display.Fields(evidence))
	p.field("effect", string(s.EffectID))
	p.field("binding", string(s.BindingDigest))
	p.field("ledger", string(s.LedgerID))
	p.field("signed by", string(s.Operator))
}
