package operation

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// Supports says of every guarantee whether the contract gives it.
func (c *Contract) Supports() map[string]bool {
	r, p, i := c.Reconcile, c.Precondition, c.Idempotency
	return map[string]bool{
		"query":                 r != nil && r.Query,
		"resubmit_same_key":     r != nil && r.ResubmitSameKey,
		"precondition":          p != nil,
		"idempotency":           i != nil,
		"preview":               c.Preview != nil,
		"finite_cost":           c.Priced,
		"key_enforced":          i != nil && i.coversResubmission,
		"conclusive_absence":    r != nil && r.NotFoundIsConclusive && slices.ContainsFunc(r.rules, func(r rule) bool { return r.notFound }),
		"conditional_write":     p != nil || c.Kind == KindFile, // which creates a file only if there is none
		"precondition_required": p != nil && p.Required,
		"completion":            c.completes(),
		"audit":                 len(c.Audit) > 0,
		"cleanup":               len(c.Cleanup) > 0,
	}
}

// Classifies reports whether the contract says what answers prove.
func (c *Contract) Classifies() bool { return c.Kind == KindFile || len(c.outcomes) > 0 }

// completes reports whether some answer proves that the effect is done.
func (c *Contract) completes() bool {
	return c.Kind == KindFile || slices.ContainsFunc(c.allRules(), func(r rule) bool { return r.means == events.MeansCompleted })
}

// Guarantees lists what the contract gives, in order; never nil.
func (c *Contract) Guarantees() []events.Guarantee { return c.guarantees }

// Withholds lists those of the wanted guarantees that the contract does not give.
func (c *Contract) Withholds(wanted []events.Guarantee) (out []events.Guarantee) {
	for _, g := range wanted {
		if !slices.Contains(c.guarantees, g) {
			out = append(out, g)
		}
	}
	return out
}

func (c *Contract) promise() {
	supports := c.Supports()
	c.guarantees = []events.Guarantee{}
	for _, g := range events.Guarantees() {
		if supports[string(g)] {
			c.guarantees = append(c.guarantees, g)
		}
	}
}
