package mcpserver

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Profile determines which operations an agent may call.
type Profile string

// Supported profiles.
const (
	// Strict serves an operation only if it is `read_only` or if its contract makes it possible to
	// resolve every unknown outcome. For that, the contract must specify a finite cost, outcome
	// rules, an idempotency key that the service enforces, and a query.
	Strict Profile = "strict"
	// Ordinary serves all operations. If an operation lacks any of the guarantees that [Strict]
	// requires, its tool description says that an outcome may remain unknown.
	Ordinary Profile = "ordinary"
)

// missingGuarantees returns the requirements of the [Strict] profile that the operation does not
// meet. Each item also mentions the contract field that would satisfy the requirement.
func missingGuarantees(o *wire.Operation) (out []string) {
	if o.ReadOnly { // read-only operations never need to be reconciled
		return nil
	}
	for _, p := range []struct {
		kept  bool
		lacks string
	}{
		{o.Supports[string(events.GuaranteeFiniteCost)], "a finite cost (\"cost\" in the contract)"},
		{o.Outcomes, "rules that derive the outcome from the service's response (\"outcomes\" in the contract)"},
		{o.Supports[string(events.GuaranteeKeyEnforced)], "an idempotency key that the service enforces (\"idempotency\" in " +
			"the contract, with \"scope\", \"retention\", \"concurrent\" and \"mismatch\")"},
		{o.Supports[string(events.GuaranteeQuery)], "a way to query the service for the outcome of an effect " +
			"(\"reconcile.query\" in the contract)"},
	} {
		if !p.kept {
			out = append(out, p.lacks)
		}
	}
	return out
}
