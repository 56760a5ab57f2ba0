package sentkeys

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// everyTenant is the tenant of a business key that a file has listed.
const everyTenant events.Tenant = ""

// Removal returns the changes that remove keys of OPERATION or TENANT/OPERATION, with all their readings.
// It fails unless the log has each as already sent. It never guesses which tenant's key is meant.
// It also returns the removed readings that texts does not name.
func Removal(texts []string, s *aggregate.State, name string, at events.Instant) (changes []home.SentKeys, others []string, err error) {
	o, only := events.OperationName(name), everyTenant
	if tenant, rest, hasTenant := strings.Cut(name, "/"); hasTenant {
		o, only = events.OperationName(rest), events.Tenant(tenant)
		if tenant == "" {
			return nil, nil, fmt.Errorf("%q has no tenant before the slash", name)
		}
	}
	logged := s.ScanKeys(at, o)[o]
	if err := s.Unread(); err != nil {
		return nil, nil, err
	}
	known, f := logged.KnownKeys, formsOf(s, o, logged)
	calls := newCallIndex(s, o, only, known)
	business, called := f.businessListing(known, only), calls.listing(f.separators)
	isNamed := map[string]bool{}
	for _, text := range texts {
		key := operation.NormalizeKey(text)
		var more []home.SentKeys
		// A request can reveal a key that has too many readings for a file.
		for _, reading := range distinct(append(business.readings(text), key)) {
			removal, err := removeBusinessKey(s, o, reading, only, known.RecordedFor[reading])
			if err != nil {
				return nil, nil, err
			}
			more = append(more, removal...)
			if business.isRecorded(reading) {
				others = append(others, reading)
			}
		}
		for _, reading := range called.readings(text) {
			if len(calls.find([]string{reading}, aggregate.KeyRecorded)) > 0 {
				others = append(others, reading)
			}
		}
		isNamed[text], isNamed[key] = true, true
		if keys := calls.find(distinct(append(called.readings(text), text)), aggregate.KeyRecorded); len(keys) > 0 {
			more = append(more, home.SentKeys{Operation: o, Remove: true, IdempotencyKeys: keys})
		}
		sent := f.idempotencyKey(key)
		switch isStep := known.Idempotency[operation.KeyFingerprint(sent)] == aggregate.KeyRecorded; {
		case isStep && only == everyTenant:
			more = append(more, home.SentKeys{Operation: o, Remove: true, IdempotencyKeys: []string{sent}})
		case isStep && len(more) == 0:
			return nil, nil, fmt.Errorf("%q is an idempotency key, whose tenant cannot be checked; make sure that it is the key of "+
				"the right request, and pass it without a tenant", text)
		case len(more) == 0:
			return nil, nil, fmt.Errorf("the log does not have the key %q of operation %s as already sent", text, name)
		}
		changes = append(changes, more...)
	}
	if err := cmp.Or(business.checkOverlap(texts), called.checkOverlap(texts)); err != nil {
		return nil, nil, err
	}
	return changes, slices.DeleteFunc(distinct(others), func(key string) bool { return isNamed[key] }), nil
}

// removeBusinessKey returns the changes that release a key in the tenant `only`, or in every tenant.
// The key stays recorded for the others, even if the node is interrupted between two changes.
func removeBusinessKey(s *aggregate.State, o events.OperationName, key string, only events.Tenant, recordedFor []events.Tenant) (
	changes []home.SentKeys, err error,
) {
	change := func(tenant events.Tenant, remove bool) {
		changes = append(changes, home.SentKeys{Operation: o, BusinessKeys: []string{key}, Tenant: tenant, Remove: remove})
	}
	named := slices.DeleteFunc(slices.Sorted(slices.Values(recordedFor)), func(t events.Tenant) bool { return t == everyTenant })
	tenants := slices.Clone(named)
	for _, u := range s.Users() {
		tenants = append(tenants, u.Tenant)
	}
	slices.Sort(tenants)
	tenants = slices.Compact(tenants)
	switch {
	case only == everyTenant && len(named) > 0 && len(tenants) > 1:
		return nil, fmt.Errorf("the key %q is recorded for the tenants %q; name the tenant that has not sent it, "+
			"with --not-sent TENANT/%s=KEY", key, named, o)
	case only != everyTenant && !slices.Contains(tenants, only):
		return nil, fmt.Errorf("the log has no tenant %q; its tenants are %q", only, tenants)
	}
	if only != everyTenant && slices.Contains(recordedFor, everyTenant) {
		for _, tenant := range tenants {
			if tenant != only {
				change(tenant, false)
			}
		}
	}
	for _, tenant := range recordedFor {
		if only == everyTenant || tenant == everyTenant || tenant == only {
			change(tenant, true)
		}
	}
	return changes, nil
}
