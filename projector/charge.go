package projector

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file maintains the spending rows from which reports are computed (invariant P11).

// A period describes a table of pre-aggregated spending and the time span that each row covers.
type period struct {
	table  byte
	length events.Instant
}

// periods lists the pre-aggregated spending tables, longest period first.
var periods = [...]period{{tableDailySpending, events.Instant(24 * time.Hour)}, {tableHourlySpending, events.Instant(time.Hour)}}

func (p period) truncate(at events.Instant) events.Instant { return at - at%p.length }

// A spendingGroup is the aggregation key for spending. Within each period, effects in the same
// group are summed into one row.
type spendingGroup struct {
	operation events.OperationName
	version   int64
	task      events.TaskID
	principal events.Principal
}

func appendName[S ~string](b []byte, name S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(name))), name...)
}

func (g spendingGroup) append(b []byte) []byte {
	b = appendName(appendName(appendName(b, g.operation), g.task), g.principal)
	return binary.AppendUvarint(b, uint64(g.version))
}

var errMalformedSpending = fmt.Errorf("%w: malformed row in a spending table", pebble.ErrCorruption)

// cutGroup decodes the group at the start of b, and returns it along with the remaining bytes.
func cutGroup(b []byte) (g spendingGroup, rest []byte, err error) {
	var names [3]string
	for i := range names {
		if names[i], b, err = cutName(b); err != nil {
			return g, nil, errMalformedSpending
		}
	}
	version, size := binary.Uvarint(b)
	if size <= 0 {
		return g, nil, errMalformedSpending
	}
	return spendingGroup{events.OperationName(names[0]), int64(version), events.TaskID(names[1]), events.Principal(names[2])}, b[size:], nil
}

// spendingSums is the total spending of a set of effects. It has one element per unit, sorted by
// unit.
type spendingSums []wire.Spending

// maxStoredSpent keeps a sum from overflowing. It is far above the maximum amount that a report shows,
// so that the correction of an absurd cost leaves the other effects' spending in the sum.
const maxStoredSpent = 1 << 61

// add adds `other` to s, or subtracts it if sign is -1.
func (s spendingSums) add(other spendingSums, sign int64) spendingSums {
	for _, o := range other {
		i, found := slices.BinarySearchFunc(s, o.Unit, func(x wire.Spending, u events.Unit) int { return cmp.Compare(x.Unit, u) })
		if !found {
			s = slices.Insert(s, i, wire.Spending{Unit: o.Unit})
		}
		x := &s[i]
		x.Count, x.Held, x.Unknown = x.Count+sign*o.Count, x.Held+sign*o.Held, x.Unknown+sign*o.Unknown
		x.Spent = min(x.Spent+sign*o.Spent, maxStoredSpent)
	}
	return s
}

// append appends the encoding of s to b, omitting units that have no effects.
func (s spendingSums) append(b []byte) []byte {
	for _, x := range s {
		if x.Count == 0 {
			continue
		}
		b = appendName(b, x.Unit)
		for _, n := range [...]int64{x.Count, x.Spent, x.Held, x.Unknown} {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	return b
}

// readSums decodes sums from b and appends them to s.
func readSums(s spendingSums, b []byte) (spendingSums, error) {
	for len(b) > 0 {
		unit, rest, err := cutName(b)
		if err != nil {
			return nil, errMalformedSpending
		}
		x := wire.Spending{Unit: events.Unit(unit)}
		for _, to := range [...]*int64{&x.Count, &x.Spent, &x.Held, &x.Unknown} {
			n, size := binary.Uvarint(rest)
			if size <= 0 {
				return nil, errMalformedSpending
			}
			*to, rest = int64(n), rest[size:]
		}
		s, b = append(s, x), rest
	}
	return s, nil
}

// timeKey returns the key prefix of a tenant's rows at the given time in a spending table.
func timeKey(table byte, tenant events.Tenant, at events.Instant) []byte {
	return binary.BigEndian.AppendUint64(makeKey(table, string(tenant)), uint64(at))
}

// cutTimeKey decodes a key that begins with a [timeKey], without its table byte. It does not allocate.
func cutTimeKey(b []byte) (tenant []byte, at events.Instant, rest []byte, err error) {
	tenant, rest, ok := cutBytes(b)
	if !ok || len(rest) < instantBytes {
		return nil, 0, nil, errMalformedSpending
	}
	return tenant, events.Instant(binary.BigEndian.Uint64(rest)), rest[instantBytes:], nil
}

// A charge records the amounts that one effect has spent or reserved, and when and to which group
// they were charged.
type charge struct {
	tenant events.Tenant
	at     events.Instant
	group  spendingGroup
	sums   spendingSums
}

func newCharge(e *aggregate.Effect) charge {
	return charge{e.Tenant, e.ChargedAt(), spendingGroup{e.Operation(), e.Prepared.Binding.OperationVersion, e.TaskID(), e.Principal}, e.Spending()}
}

func (c *charge) key(id events.EffectID) []byte {
	return append(timeKey(tableCharge, c.tenant, c.at), id...)
}

// value returns the encoded row value for the charge, or nil if the charge does not need a row.
func (c *charge) value() []byte {
	if len(c.sums) == 0 {
		return nil
	}
	return c.sums.append(c.group.append(make([]byte, 0, 96)))
}

// A bucket identifies one row of pre-aggregated spending.
type bucket struct {
	table  byte
	tenant events.Tenant
	start  events.Instant
	group  spendingGroup
}

func (b bucket) key() []byte { return b.group.append(timeKey(b.table, b.tenant, b.start)) }

// addToBuckets adds `amount` to the daily and hourly buckets that the charge belongs to.
func (c *charge) addToBuckets(buckets map[bucket]spendingSums, amount spendingSums) {
	for _, p := range periods {
		b := bucket{p.table, c.tenant, p.truncate(c.at), c.group}
		buckets[b] = buckets[b].add(amount, +1)
	}
}

// appendChargedEffects appends to `to` the record of each touched effect that may have spending to
// report.
func appendChargedEffects(to []*aggregate.Effect, s *aggregate.State, touched []aggregate.Key) []*aggregate.Effect {
	for _, k := range touched {
		if k.Kind != aggregate.KindEffect {
			continue
		}
		if e := s.Effect(events.EffectID(k.ID)); e != nil && e.ChargedAt() != 0 {
			to = append(to, e)
		}
	}
	return to
}

// latestRecordByEffect returns the last record of each effect in the given list.
func latestRecordByEffect(records []*aggregate.Effect) map[events.EffectID]*aggregate.Effect {
	latest := map[events.EffectID]*aggregate.Effect{}
	for _, e := range records {
		latest[e.ID] = e
	}
	return latest
}

// computeCollectedRecords returns the final records of the effects that entry e modifies and then
// garbage-collects. They have to be computed separately, because they appear neither in s (the
// state before the entry) nor in the state after the entry.
func computeCollectedRecords(s *aggregate.State, e *events.Stored) (last []*aggregate.Effect, _ error) {
	var branch *aggregate.State
	applied := 0
	for i := range e.Events {
		collected, ok := e.Events[i].Data.(events.Collected)
		if !ok {
			continue
		}
		for j := range i {
			id := e.Events[j].EffectID
			if id == "" || !slices.Contains(collected.Effects, id) {
				continue
			}
			if aggregate.Follows(s, e) != nil {
				return nil, nil //nolint:nilerr // the entry is rejected when it is applied
			}
			if branch == nil {
				branch = s.Branch()
			}
			for ; applied < i; applied++ {
				branch.ApplyEvent(e, applied)
			}
			last = appendChargedEffects(last, branch, []aggregate.Key{{Kind: aggregate.KindEffect, ID: string(id)}})
			if err := branch.Unread(); err != nil {
				return nil, err
			}
		}
	}
	return last, nil
}

// writeCharges adds the changed charges to b, together with the updated sums. It reads the previous
// values from `rows`.
func (p *Projection) writeCharges(rows pebble.Reader, b *pebble.Batch) error {
	changes := map[bucket]spendingSums{}
	for id, c := range p.charges {
		key, value := c.key(id), c.value()
		var old []byte
		if _, fresh := p.fresh[id]; !fresh {
			var err error
			if old, err = getOptional(rows, key); err != nil {
				return err
			}
		}
		if bytes.Equal(old, value) {
			continue
		}
		change := c.sums
		if old != nil {
			_, before, err := readCharge(nil, old)
			if err != nil {
				return err
			}
			change = change.add(before, -1)
		}
		c.addToBuckets(changes, change)
		if err := setOrDelete(b, key, value); err != nil {
			return err
		}
	}
	for bucket, change := range changes {
		key := bucket.key()
		old, err := getOptional(rows, key)
		if err != nil {
			return err
		}
		before, err := readSums(nil, old)
		if err != nil {
			return err
		}
		if err := setOrDelete(b, key, before.add(change, +1).append(nil)); err != nil {
			return err
		}
	}
	return nil
}

// readCharge decodes the value of a charge row. It returns the charge's group, and s with the
// charge's amounts appended.
func readCharge(s spendingSums, value []byte) (spendingGroup, spendingSums, error) {
	g, rest, err := cutGroup(value)
	if err == nil {
		s, err = readSums(s, rest)
	}
	return g, s, err
}

// getOptional returns the value of a row, or nil if it does not exist.
func getOptional(rows pebble.Reader, key []byte) ([]byte, error) {
	value, err := get(rows, key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

func setOrDelete(b *pebble.Batch, key, value []byte) error {
	if len(value) == 0 {
		return b.Delete(key, nil)
	}
	return b.Set(key, value, nil)
}

// checkSums verifies that the pre-aggregated spending rows match the individual charges.
func checkSums(rows pebble.Reader) error {
	want := map[bucket]spendingSums{}
	err := scan(rows, []byte{tableCharge}, func(rest, value []byte) error {
		tenant, at, _, err := cutTimeKey(rest)
		if err != nil {
			return err
		}
		c := charge{tenant: events.Tenant(tenant), at: at}
		c.group, c.sums, err = readCharge(nil, value)
		c.addToBuckets(want, c.sums)
		return err
	})
	missing := make(map[string][]byte, len(want))
	for b, s := range want {
		missing[string(b.key())] = s.append(nil)
	}
	for _, p := range periods {
		err = errors.Join(err, scan(rows, []byte{p.table}, func(rest, value []byte) error {
			key := string(p.table) + string(rest)
			if !bytes.Equal(missing[key], value) {
				return errors.New("a stored spending total does not match the sum of the individual charges")
			}
			delete(missing, key)
			return nil
		}))
	}
	if err == nil && len(missing) > 0 {
		return errors.New("some spending totals are missing from the store")
	}
	return err
}
