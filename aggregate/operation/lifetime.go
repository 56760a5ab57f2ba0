package operation

import (
	"time"

	"github.com/effectd/effectd/events/base/duration"
)

// StatedWait returns how long the file says that an effect may wait to be sent. It is zero unless the
// operation is paced and sets `expires`.
func (c *Contract) StatedWait() time.Duration {
	if !c.paced || c.expiresKey.Key == "" {
		return 0
	}
	return c.Expires
}

// PermitTTLWarnings returns a warning if a ledger's permit TTL, which is zero if it has none, is
// shorter than [Contract.StatedWait]. `remedy` becomes the warning's next step.
func (c *Contract) PermitTTLWarnings(ttl time.Duration, remedy string) []Doubt {
	if ttl == 0 || ttl >= c.StatedWait() {
		return nil
	}
	w := c.expiresKey
	w.Says, w.Next, w.Warning = describeShortWait(c, ttl, "the ledger's permit_ttl"), remedy, true
	return []Doubt{w}
}

// checkStatedWait records where `expires` is set, and warns if the idempotency retention, which also
// limits a permit, is shorter.
func (c *compiler) checkStatedWait(out *Contract, expires *node) {
	if expires == nil {
		return
	}
	out.expiresKey = Doubt{Line: expires.line, Column: expires.column, Key: expires.key}
	if i := out.Idempotency; i != nil && 0 < i.Retention && i.Retention < out.StatedWait() {
		c.warn(expires, describeShortWait(out, i.Retention, "idempotency.retention"),
			"set \"expires\" to at most "+duration.Format(i.Retention)+", and make sure that a backlog can clear in that time")
	}
}

func describeShortWait(c *Contract, limit time.Duration, setting string) string {
	return "a waiting effect expires after " + duration.Format(limit) + " instead of " + duration.Format(c.Expires) + ", because " + setting + " is shorter"
}
