package effects

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// keyHolders returns the effects that hold the business key of x, as far as the node lists them.
func keyHolders(x *wire.Pending) []events.EffectID {
	if holders := x.Lifts.OrZero().Holders; len(holders) > 0 || x.Duplicate == nil {
		return slices.Clone(holders)
	}
	return []events.EffectID{x.Duplicate.EffectID}
}

// describeOtherHolders describes the holders of x's business key that x.Duplicate does not. A
// holder that the approver cannot read is described only by its ID.
func describeOtherHolders(e *cli.Env, l *client.Client, x *wire.Pending) (lines []string) {
	for _, id := range keyHolders(x) {
		if x.Duplicate != nil && id == x.Duplicate.EffectID {
			continue
		}
		text := string(id)
		if holder, err := l.Get(e.Ctx, wire.GetRequest{EffectID: id}); err == nil {
			text += ", " + words.State(&holder)
			if cost := words.Charged(&holder); len(cost) > 0 {
				text += ", cost " + e.Units().FormatAll(cost)
			}
		}
		lines = append(lines, text)
	}
	return lines
}

// printDenial shows an approver the earlier denial of an effect with the same business key.
func printDenial(p *cli.Page, d *wire.EarlierDenial, now time.Time) {
	if d == nil {
		return
	}
	p.Field("DENIED BEFORE", string(d.By)+" denied effect "+string(d.EffectID)+", which has the same business key, "+cli.FormatTime(d.At, now))
	p.Field("denied because", d.Reason)
	if d.Exposed != nil {
		p.Field("denied request", display.Fields(d.Exposed))
	}
}

// printDuplicate shows an approver the earlier effects that have the same business key. `others`
// describes the effects after the first.
func printDuplicate(p *cli.Page, d *wire.Duplicate, others []string, now time.Time) {
	if d == nil {
		return
	}
	if d.Unsettled {
		p.Field("UNSETTLED", "an earlier effect with this business key has no final outcome yet, and may still take effect")
	}
	if d.Revoked {
		p.Field("REVOKED", "an earlier step with this business key was revoked, so its work may have been done by hand")
	}
	state := string(d.State)
	if d.Collected {
		state = "no longer stored"
	} else if d.Effect != nil {
		state = words.State(d.Effect)
	}
	p.Field("duplicate of", string(d.EffectID)+", "+state+", requested by "+string(d.Principal))
	if x := d.Effect; x != nil {
		p.Field("earlier request", display.Fields(d.Exposed))
		p.Field("earlier cost", p.Amounts(words.Charged(x)))
		p.Field("earlier reference", x.ProviderRef)
		p.Field("earlier time", cli.FormatTime(x.CreatedAt, now))
	}
	for _, holder := range others {
		p.Field("also held by", holder)
	}
	if unlisted := d.Others - len(others); unlisted > 0 {
		p.Field("also held by", words.Count(unlisted, "other effect", "other effects"))
	}
}

// printRefusal shows the effect's business key and the policies that refused the effect. It omits
// the reason for the refusal, which the state field already shows.
func printRefusal(p *cli.Page, x *wire.Effect) {
	if r := x.Refusal; r != nil && len(r.Policies) > 0 {
		p.Field("refused by", strings.Join(r.Policies, ", "))
	}
	p.Field("business key", x.BusinessKey)
	if x.KeyReserved {
		p.Field("key reserved", "by the revocation of "+string(cmp.Or(x.ReservedBy, "another step")))
	}
	p.Field("duplicate of", string(x.DuplicateOf))
}

// explainDuplicate adds a hint to a `duplicate_effect` error if an operator could release the key of the
// original effect.
func explainDuplicate(e *cli.Env, err error) error {
	var refusal *wire.Error
	if !errors.As(err, &refusal) || refusal.Code != wire.DuplicateEffect || refusal.Effect == nil || refusal.Effect.DuplicateOf == "" || e.Ledger == nil {
		return err
	}
	// Ignore the error, because a failed lookup only results in a less specific hint.
	first, _ := e.Ledger.Get(e.Ctx, wire.GetRequest{EffectID: refusal.Effect.DuplicateOf})
	remedies := cli.Remedies(&first)
	i := slices.IndexFunc(remedies, func(r wire.Remedy) bool { return r.ReleaseKey })
	if i < 0 {
		return err
	}
	caveat := refusal.Effect.Caveat()
	if caveat != "" {
		caveat += "; "
	}
	return clierr.Hint(err, "%sthis effect was not sent, because an earlier effect holds its business key (see %s); %s",
		caveat, hint.New("get", "%s", first.EffectID), e.DescribeRemedy(&first, remedies[i]))
}

// isFailureWithCost reports whether an effect or its job failed but still incurred a cost. It
// returns false if other evidence contradicts the failure.
func isFailureWithCost(x *wire.Effect) bool {
	failed := x.Outcome == events.OutcomeFailed || x.Completion != nil && x.Completion.Outcome == events.OutcomeFailed
	return failed && len(x.Contradicted) == 0 && !x.StepInDoubt && x.HasCost()
}
