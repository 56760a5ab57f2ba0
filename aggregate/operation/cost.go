package operation

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// ErrUnbounded is returned when the cost bound of a payload is negative, fractional, infinite or
// not computable.
var ErrUnbounded = errors.New("the maximum cost cannot be determined")

// A costTerm is the cost expression for one unit.
type costTerm struct {
	unit    events.Unit
	program *program
	source  string // as written in the contract
}

// EffectsUnit is the built-in cost unit that counts admitted effects. Every effect costs exactly 1
// in this unit, and a contract cannot override that cost.
const EffectsUnit events.Unit = "effects"

// compileCostTerms compiles a YAML mapping from units to cost expressions, and returns the terms
// sorted by unit.
func (c *compiler) compileCostTerms(n *node, l *exprCompiler, s varSet) []costTerm {
	var out []costTerm
	for _, f := range c.parseMapFields(n, maxUnits) {
		switch {
		case events.Unit(f.name) == EffectsUnit:
			c.errorf(f.value, "the unit \"effects\" is reserved, because the ledger counts effects automatically")
		case !events.ValidToken(f.name):
			c.errorAt(f.line, f.column, f.value.key, "a unit name must be 1 to 64 characters long and contain only a-z, 0-9, "+
				"\"-\" and \"_\"")
		}
		if p := c.compileExpression(f.value, l, s, amountKinds...); p != nil {
			out = append(out, costTerm{unit: events.Unit(f.name), program: p, source: f.value.text})
		}
	}
	slices.SortFunc(out, func(a, b costTerm) int { return strings.Compare(string(a.unit), string(b.unit)) })
	return out
}

func (c *compiler) parseCostSection(out *Contract, n *node, l *exprCompiler) {
	out.cost = c.compileCostTerms(n, l, payloadVars)
	out.Units = make([]events.Unit, len(out.cost))
	for i, term := range out.cost {
		out.Units[i] = term.unit
	}
}

// BoundText returns the source of the cost expression for each unit.
func (c *Contract) BoundText() map[events.Unit]string {
	out := make(map[events.Unit]string, len(c.cost))
	for _, term := range c.cost {
		out[term.unit] = term.source
	}
	return out
}

// Bound returns the upper bound of the effect's cost in each unit. If a bound cannot be computed,
// Bound returns an error that wraps [ErrUnbounded] and names the unit.
func (c *Contract) Bound(p Payload) (events.Amounts, error) {
	out := make(events.Amounts, len(c.cost))
	v := c.newScope(Input{Payload: p})
	for _, term := range c.cost {
		value, err := term.program.eval(v)
		if err != nil {
			return nil, fmt.Errorf("cost.%s: %w: the expression cannot be evaluated", term.unit, ErrUnbounded)
		}
		amount, ok := toAmount(value)
		if !ok {
			return nil, fmt.Errorf("cost.%s: %w: the result is not an integer from 0 to 2^53-1", term.unit, ErrUnbounded)
		}
		out[term.unit] = amount
	}
	return out, nil
}
