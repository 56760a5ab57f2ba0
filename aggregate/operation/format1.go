package operation

import (
	"maps"
	"reflect"

	"github.com/effectd/effectd/events"
)

// A contract of log format 1 must go on calculating as it did, or its log would not verify. This file finds the
// payloads for which that gives a wrong result, such as 1998 for int(19.99 * 100.0).

// compileExact compiles a contract of log format 1 with today's arithmetic. It returns nil if that fails.
func compileExact(c *Contract) *Contract {
	exact, _ := (&compiler{file: c.File, format: c.Format, isExact: true}).compile([]byte(c.Text))
	return exact
}

// expressionFormat returns the log format whose rules the expressions follow.
func (c *compiler) expressionFormat() int {
	if c.isExact {
		return max(c.format, 2)
	}
	return c.format
}

// Miscalculates reports whether c was registered in log format 1, and today's arithmetic gives a valid payload another
// cost or request.
func (c *Contract) Miscalculates(p Payload, precondition events.Raw) bool {
	if c.Format >= 2 {
		return false
	}
	exact := c.exact()
	if exact == nil {
		return true
	}
	cost, _ := c.Bound(p)
	exactCost, _ := exact.Bound(p)
	return !maps.Equal(cost, exactCost) || !reflect.DeepEqual(c.renderForComparison(p, precondition), exact.renderForComparison(p, precondition))
}

// renderForComparison returns all that the expressions put into a request. A part that cannot be built is empty.
func (c *Contract) renderForComparison(p Payload, precondition events.Raw) []any {
	in := Input{Payload: p, Precondition: precondition, EffectID: "effect", IdempotencyKey: "key", Secret: func(string) (string, bool) { return "secret", true }}
	in.Resource, _ = c.Resource(p)
	call, _ := c.HTTPSend(in)
	write, _ := c.FileWrite(in)
	return []any{in.Resource, call.URL, call.Header, call.Body, write}
}
