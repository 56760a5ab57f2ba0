package operation

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// Supports reports, for each guarantee, whether the contract provides it.
func (c *Contract) Supports() map[string]bool {
	r, p, i := c.Reconcile, c.Precondition, c.Idempotency
	return map[string]bool{
		"query":              r != nil && r.Query,
		"resubmit_same_key":  r != nil && r.ResubmitSameKey,
		"precondition":       p != nil,
		"idempotency":        i != nil,
		"preview":            c.Preview != nil,
		"finite_cost":        c.Priced,
		"key_enforced":       i != nil && i.coversResubmission,
		"conclusive_absence": r != nil && r.NotFoundIsConclusive && slices.ContainsFunc(r.rules, func(r rule) bool { return r.notFound }),
		// the file adapter never overwrites without a precondition
		"conditional_write":     p != nil || c.Kind == KindFile,
		"precondition_required": p != nil && p.Required,
		"completion":            c.canProveCompletion(),
		"audit":                 len(c.Audit) > 0,
		"cleanup":               len(c.Cleanup) > 0,
		"sent_by_node":          c.Kind != KindCaller && !c.Guarded,
	}
}

// Classifies reports whether the contract can determine an effect's outcome from the response to
// its request.
func (c *Contract) Classifies() bool {
	return c.Kind == KindFile || c.Kind == KindCaller || len(c.outcomes) > 0
}

// canProveCompletion reports whether there is any response that would prove that the effect has
// completed.
func (c *Contract) canProveCompletion() bool {
	return c.Kind == KindFile || c.Kind == KindCaller || c.findRule(func(r *rule) bool { return r.means == events.MeansCompleted }) != nil
}

// Guarantees returns the guarantees that the contract provides, in a fixed order. The result is
// never nil.
func (c *Contract) Guarantees() []events.Guarantee { return c.guarantees }

// GuaranteesIn returns the guarantees that the policy sees in an entry of the given log format.
func (c *Contract) GuaranteesIn(format int) []events.Guarantee {
	switch {
	case format < 2:
		return nil
	case format < 7:
		return slices.DeleteFunc(slices.Clone(c.guarantees), func(g events.Guarantee) bool { return g == events.GuaranteeSentByNode })
	}
	return c.guarantees
}

// Withholds returns the guarantees in `wanted` that the contract does not provide.
func (c *Contract) Withholds(wanted []events.Guarantee) (out []events.Guarantee) {
	for _, g := range wanted {
		if !slices.Contains(c.guarantees, g) {
			out = append(out, g)
		}
	}
	return out
}

func (c *Contract) computeGuarantees() {
	supports := c.Supports()
	c.guarantees = []events.Guarantee{}
	for _, g := range events.Guarantees() {
		if supports[string(g)] {
			c.guarantees = append(c.guarantees, g)
		}
	}
}
