package operation

import "slices"

// readOnly parses the read_only setting, which declares that the operation has no side effects.
func (c *compiler) readOnly(out *Contract, s section) {
	n := s.get("read_only")
	if out.ReadOnly = c.boolean(n); !out.ReadOnly {
		return
	}
	if cost := s.get("cost"); cost == nil || len(cost.fields) > 0 {
		c.errorf(n, `requires "cost: {}", because nothing is charged for a read whose response is lost`)
	}
	if s.get("unique") != nil {
		c.errorf(n, "cannot be combined with \"unique\", because every read is a new effect; remove one of the two settings")
	}
	if s.get("pause_after_unknown") != nil {
		c.errorf(n, "cannot be combined with pause_after_unknown, because a read is never unknown; remove one of the two settings")
	}
	if out.Kind == KindFile {
		c.errorf(n, "not allowed for the file adapter, which always writes")
	}
	if slices.ContainsFunc(out.allRules(), func(r rule) bool { return r.retry }) {
		c.warn(n, "retry: true has no effect, because a read is never retryable", "remove the setting, and submit a new read instead")
	}
}
