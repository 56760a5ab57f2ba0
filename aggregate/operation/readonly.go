package operation

import "slices"

// parseReadOnly parses the read_only setting, which declares that the operation has no side
// effects.
func (c *compiler) parseReadOnly(out *Contract, s section) {
	n := s.get("read_only")
	out.ReadOnly = c.parseBoolValue(n)
	if !out.ReadOnly {
		return
	}
	if cost := s.get("cost"); cost == nil || len(cost.fields) > 0 {
		c.errorf(n, `a read-only operation requires "cost: {}", because no budget is charged when the response to a read is lost`)
	}
	if s.get("unique") != nil {
		c.errorf(n, "cannot be combined with \"unique\", because each read creates a new effect and is never a duplicate; "+
			"remove one of the two settings")
	}
	if s.get("pause_after_unknown") != nil {
		c.errorf(n, "cannot be combined with \"pause_after_unknown\", because a read-only effect never has an unknown "+
			"outcome; remove one of the two settings")
	}
	if out.KeepTrying {
		c.errorf(n, "cannot be combined with \"keep_trying\", because a read-only effect is never retryable; remove one of them")
	}
	if s.get("hold_after") != nil {
		c.errorf(n, "cannot be combined with \"hold_after\", because a read-only effect is never unknown or retryable; "+
			"remove one of the two settings")
	}
	if out.Kind == KindFile {
		c.errorf(n, "an operation that uses the file adapter cannot be read-only, because the adapter always writes a file")
	}
	// A registered contract keeps loading. POST is allowed, because many searches use it.
	if c.proposed && out.send != nil && slices.Contains([]string{"PUT", "PATCH", "DELETE"}, out.send.method) {
		c.errorf(n, "a %s request changes the service, so the operation cannot be read-only; remove \"read_only\"", out.send.method)
	}
	if slices.ContainsFunc(out.allRules(), func(r rule) bool { return r.retry }) {
		c.warn(n, "\"retry: true\" has no effect, because a read-only effect cannot be retried", "remove the setting, and submit a new read instead")
	}
}
