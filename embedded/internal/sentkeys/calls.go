package sentkeys

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The key of a call can be any text, even a heading, and is not normalized. It is recorded as the
// idempotency key that it has in each tenant.

// withCall adds the meaning of a line as the key of a call.
func (k key) withCall(l line) (key, error) {
	switch {
	case k != key{}: // the line has passed the checks for another kind of key
	case !l.isQuoted && strings.ContainsAny(l.text, delimiters):
		return k, errColumns
	case roundedNumber.MatchString(strings.ToLower(l.text)):
		return k, errRounded
	case len(l.exact) > wire.MaxKey, wire.CheckID("key", l.exact) != nil, strings.ContainsRune(l.text, '\ufffd'),
		!l.isQuoted && strings.ContainsFunc(l.text, events.IsInvisible):
		return k, errUnreadable
	}
	k.call = l.exact
	return k, nil
}

// isOnlyCall reports whether nothing but the key of a call explains a line.
func (f forms) isOnlyCall(k listedKey) bool {
	return k.call != "" && k.business == "" && f.registeredKey(k.call) == "" && !f.isHeading(line{text: k.call})
}

// A callIndex looks up the keys of an operation's calls.
type callIndex struct {
	state     *aggregate.State
	operation events.OperationName
	tenants   []events.Tenant
	known     aggregate.KnownKeys
}

// newCallIndex includes the tenants without a producer, because the missing history may have added one.
func newCallIndex(s *aggregate.State, o events.OperationName, only events.Tenant, known aggregate.KnownKeys) callIndex {
	c := callIndex{state: s, operation: o, known: known}
	for _, u := range s.Users() {
		if only == everyTenant || only == u.Tenant {
			c.tenants = append(c.tenants, u.Tenant)
		}
	}
	slices.Sort(c.tenants)
	c.tenants = slices.Compact(c.tenants)
	return c
}

// find returns those idempotency keys of some calls that have one of the given statuses.
func (c callIndex) find(calls []string, statuses ...aggregate.KeyStatus) (keys []string) {
	for _, call := range calls {
		for _, tenant := range c.tenants {
			key := string(c.state.KeyOfCall(tenant, c.operation, call))
			if slices.Contains(statuses, c.known.Idempotency[operation.KeyFingerprint(key)]) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

func (c callIndex) isKnown(k listedKey) bool {
	return len(c.find(k.calls, aggregate.KeySeen, aggregate.KeyTaken, aggregate.KeyRecorded)) > 0
}
