package operation

import (
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// KindCaller is the adapter kind of an operation that its producer performs. It was added in log format 6.
const KindCaller = "caller"

// The defaults and limits that differ for [KindCaller].
const (
	callerExpires    = 24 * time.Hour
	callerTimeout    = time.Minute
	maxCallerTimeout = 24 * time.Hour
)

// senderKeys are the settings that apply only if the node sends the request and reads the response.
var senderKeys = []string{"outcomes", "audit", "cleanup", "precondition", "read_only",
	"concurrency", "rate", "per_resource", "on_unreachable", "hold_after", "keep_trying"}

// isCaller reports whether a file has the adapter kind [KindCaller].
func (c *compiler) isCaller(s section) bool {
	kind := s.get("adapter").get("kind")
	return c.format >= 6 && kind != nil && kind.text == KindCaller
}

// parseTimes parses `expires` and `timeout`.
func (c *compiler) parseTimes(out *Contract, s section) {
	expires, timeout, longest := DefaultExpires, DefaultTimeout, maxTimeout
	if c.isCaller(s) {
		expires, timeout, longest = callerExpires, callerTimeout, maxCallerTimeout
	}
	out.Expires = c.parseDurationValue(s.get("expires"), time.Second, maxExpires, expires)
	out.Timeout = c.parseDurationValue(s.get("timeout"), time.Millisecond, longest, timeout)
}

// inputOf returns a file's input schema. A caller's operation accepts any object by default.
func (c *compiler) inputOf(s section) *node {
	if s.get("input") != nil || !c.isCaller(s) {
		return s.requireField("input")
	}
	object := &node{shape: stringNode, key: "input.type", text: "object", value: "object"}
	return &node{shape: objectNode, key: "input", fields: []field{{name: "type", value: object}}}
}

// resourceOf returns a file's resource template, which a caller's operation may omit.
func (c *compiler) resourceOf(s section) *node {
	if c.isCaller(s) {
		return s.get("resource")
	}
	return s.requireField("resource")
}

// refuseSenderKeys reports the settings that a caller's operation cannot have.
func (c *compiler) refuseSenderKeys(s section) {
	if !c.isCaller(s) {
		return
	}
	settings := []*node{s.get("reconcile").get("resubmit_same_key")}
	for _, key := range senderKeys {
		settings = append(settings, s.get(key))
	}
	for _, n := range settings {
		if n != nil && n.value != false {
			c.errorf(n, `cannot be combined with "kind: caller", because the producer performs the action and the node sends nothing; remove this setting`)
		}
	}
}

// parseCallerReconcile parses the part of the `reconcile` section that depends on [KindCaller].
func (c *compiler) parseCallerReconcile(out *Contract, s section, r *Reconcile) {
	r.ByCaller = c.parseBoolValue(s.get("by_caller"))
	if r.ByCaller && out.Kind != KindCaller {
		c.errorf(s.get("by_caller"), `this setting requires "kind: caller"`)
	}
	if !r.NotFoundIsConclusive || out.Kind != KindCaller {
		return
	}
	// The setting never applies to the node's query, which cannot tell whether the function has ended.
	setting, isForCheck := s.get("not_found_is_conclusive"), c.format >= 7 && r.ByCaller && s.get("settling_window") != nil
	switch {
	case isForCheck:
		r.NotFoundIsConclusive, r.CheckIsConclusive = false, true
		if r.SettlingWindow == 0 {
			c.warn(s.get("settling_window"), "without a positive window, a check that finds nothing never counts", setSettlingWindow)
		}
	case r.Query:
		r.NotFoundIsConclusive = false
		c.warn(setting, "this setting is ignored, because it applies only to the producer's check", needsOfCheck+", or remove it")
	case c.format >= 7:
		r.NotFoundIsConclusive = false
		c.errorf(setting, "this setting applies to the producer's check; %s", needsOfCheck)
	}
}

const needsOfCheck = `set "by_caller: true", and "settling_window" to the longest time that the service may take to show an action`

func (c *compiler) parseDeclinesExpected(out *Contract, n *node) {
	out.DeclinesExpected = c.parseBoolValue(n)
	if out.DeclinesExpected && out.Kind != KindCaller {
		c.errorf(n, `this setting requires "kind: caller"; set "expected: true" in the rule for the decline instead`)
	}
}

// ResourceOfStep is like [Contract.Resource] for an attempt with the given causal ID. A caller's operation
// without a `resource` uses the step's key.
func (c *Contract) ResourceOfStep(p Payload, step events.CausalID) (string, error) {
	if c.resource == nil {
		return wire.KeyOfStep(step), nil
	}
	return c.Resource(p)
}
