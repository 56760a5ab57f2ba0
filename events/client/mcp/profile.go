package mcp

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Profile says which operations an agent may call.
type Profile string

// The profiles.
const (
	// Strict serves operations whose contracts can settle every doubt: with a finite cost, outcomes, an
	// idempotency key that the service enforces, and a query.
	Strict Profile = "strict"
	// Ordinary serves all, and says of each what is not promised.
	Ordinary Profile = "ordinary"
)

// lacking is what a contract does not promise of what [Strict] asks for, in the words of the contract.
func lacking(o *wire.Operation) (out []string) {
	for _, p := range []struct {
		kept  bool
		lacks string
	}{
		{o.Supports[string(events.GuaranteeFiniteCost)], "a finite cost (cost)"},
		{o.Outcomes, "what the answers of the service prove (outcomes)"},
		{o.Supports[string(events.GuaranteeKeyEnforced)], "an idempotency key that the service enforces (idempotency with scope, retention, concurrent and mismatch)"},
		{o.Supports[string(events.GuaranteeQuery)], "a way to ask the service what became of an effect (reconcile.query)"},
	} {
		if !p.kept {
			out = append(out, p.lacks)
		}
	}
	return out
}

// ParseProfile reads the name of a profile; an empty one is [Strict].
func ParseProfile(name string) (Profile, error) {
	if name == "" {
		return Strict, nil
	}
	if p := Profile(name); slices.Contains([]Profile{Strict, Ordinary}, p) {
		return p, nil
	}
	return "", fmt.Errorf("unknown profile %q; there are %s and %s", name, Strict, Ordinary)
}
