package projector

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file maintains the indexes of the steps that are not done (invariant P13). The rows leave out
// the decisions about tasks, because one of those can affect any number of rows. Readers apply them.

// suspects are the effects and steps for which the pending batch may change whether they are not done.
type suspects struct {
	effects map[events.EffectID]struct{}
	steps   map[Name]struct{} // by the name of any attempt
	// successes are suspects only if a correction has stopped their request.
	successes map[events.EffectID]struct{}
}

func newSuspects() suspects {
	return suspects{map[events.EffectID]struct{}{}, map[Name]struct{}{}, map[events.EffectID]struct{}{}}
}

// addEntries adds the suspects of some entries.
func (x suspects) addEntries(entries []events.Stored) {
	for i := range entries {
		for j := range entries[i].Events {
			x.addEvent(&entries[i].Events[j])
		}
	}
}

func (x suspects) addEvent(ev *events.Event) {
	switch d := ev.Data.(type) {
	case events.Permitted, events.Approved, events.Admitted, events.Dispatched:
	case events.Prepared:
		if r := d.Binding.Retry; r != nil {
			x.effects[r.Previous] = struct{}{}
		}
	case events.Settled:
		if d.Outcome != events.OutcomeSucceeded || d.Means == events.MeansAccepted {
			x.effects[ev.EffectID] = struct{}{}
		} else {
			x.successes[ev.EffectID] = struct{}{}
		}
	case events.Refused, events.StepEnded:
		x.effects[ev.EffectID] = struct{}{}
	default: // evidence about one attempt can put the latest attempt in doubt
		if ev.EffectID != "" {
			x.effects[ev.EffectID] = struct{}{}
			x.steps[Name{ev.Tenant, ev.RunID, ev.CausalID}] = struct{}{}
		}
	}
}

// writeNotDone updates the rows of the steps that the transition between two states affects. It reports
// whether any of them is or was dropped.
func (p *Projection) writeNotDone(rows pebble.Reader, b *pebble.Batch, from, to *aggregate.State) (affectsDropped bool, err error) {
	ids := p.suspects.effects
	for n := range p.suspects.steps {
		ids[to.LatestAttempt(n.Tenant, n.RunID, n.CausalID)] = struct{}{}
	}
	for id := range p.suspects.successes { // a correction may have found it in flight
		if e := to.Effect(id); e != nil && e.StepEnded != nil {
			ids[id] = struct{}{}
		}
	}
	hasSuspects := len(ids) > 0
	for k := range p.changed {
		switch id := events.EffectID(k.ID); {
		case k.Kind == aggregate.KindNotDone: // the effect may have changed before the same batch collected it
			ids[id] = struct{}{}
		case hasSuspects && k.Kind == aggregate.KindEffect && to.IsUndecided(id): // a replacement can reopen a duplicate without an event about it
			ids[id] = struct{}{}
		}
	}
	if err := p.addDependents(rows, ids, affectsEveryStep(from, to)); err != nil {
		return false, err
	}
	isUpgrade := from.Format() != to.Format()
	if isUpgrade { // the new format can list a step that has no rows yet
		to.EachUnfinishedStep(func(id events.EffectID) { ids[id] = struct{}{} })
	}
	for id := range ids {
		var old []row
		if _, fresh := p.fresh[id]; !fresh {
			old = stepRows(from, id)
		}
		now := stepRows(to, id)
		if isUpgrade { // write every row, because an upgrade by an earlier version may have omitted some
			old = slices.DeleteFunc(old, func(r row) bool { return hasKey(now, r.key) })
		}
		if err := replaceRows(b, old, now); err != nil {
			return false, err
		}
		if !bytes.Equal(concernValue(old), concernValue(now)) {
			p.concernChanges++
		}
		affectsDropped = affectsDropped || slices.ContainsFunc(slices.Concat(old, now), func(r row) bool { return r.key[0] == tableDropped })
	}
	return affectsDropped, nil
}

// affectsEveryStep reports whether the transition between two states includes a gap, a list of its keys, an
// upgrade, or a change to how business keys are computed. All are rare.
func affectsEveryStep(from, to *aggregate.State) bool {
	was, is := cmp.Or(from.Head().Gap, &aggregate.Gap{}), cmp.Or(to.Head().Gap, &aggregate.Gap{})
	return was.Position != is.Position || len(was.Lists) != len(is.Lists) || !to.HasSameKeyRules(from)
}

// addDependents adds to ids the effects whose rows depend on a record that the batch changes, or all
// effects that have rows.
func (p *Projection) addDependents(rows pebble.Reader, ids map[events.EffectID]struct{}, all bool) error {
	it, err := rows.NewIter(&pebble.IterOptions{LowerBound: []byte{tableDependent}, UpperBound: []byte{tableDependent + 1}})
	if err != nil {
		return err
	}
	var prefixes [][]byte
	switch {
	case !it.First():
	case all:
		prefixes = [][]byte{{tableDependent, byte(aggregate.KindRun)}}
	default:
		for k := range p.changed {
			if p.canHaveDependents(k) {
				prefixes = append(prefixes, dependentPrefix(k))
			}
		}
		slices.SortFunc(prefixes, bytes.Compare) // an iterator seeks forward much faster
	}
	for _, prefix := range prefixes {
		for valid := it.SeekGE(prefix); valid && err == nil && bytes.HasPrefix(it.Key(), prefix); valid = it.Next() {
			var id []byte
			id, err = dependentKeyEffect(it.Key())
			ids[events.EffectID(id)] = struct{}{}
		}
		if it.Error() != nil { // the next seek would clear it
			break
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

func (p *Projection) canHaveDependents(k aggregate.Key) bool {
	if k.Kind == aggregate.KindEffect { // collection has no event about the step
		return !p.isCreatedInBatch(k)
	}
	return k.Kind == aggregate.KindRun || k.Kind == aggregate.KindBusinessKey
}

func dependentPrefix(k aggregate.Key) []byte {
	return appendName([]byte{tableDependent, byte(k.Kind)}, k.ID)
}

// dependentKeyEffect returns the ID that follows a [dependentPrefix].
func dependentKeyEffect(key []byte) ([]byte, error) {
	_, id, ok := cutBytes(key[min(2, len(key)):])
	if !ok {
		return nil, errMalformedName
	}
	return id, nil
}

func notDonePrefix(t events.Tenant) []byte { return makeKey(tableNotDone, string(t)) }

func droppedPrefix(at events.Instant) []byte {
	return binary.BigEndian.AppendUint64([]byte{tableDropped}, uint64(max(at, 0)))
}

// droppedKeyEffect returns the ID that follows a [droppedPrefix].
func droppedKeyEffect(key []byte) []byte { return key[min(1+instantBytes, len(key)):] }

type row struct{ key, value []byte }

// stepRows returns the rows of an effect whose step may be not done, or may need attention.
func stepRows(s *aggregate.State, id events.EffectID) []row {
	n := s.NotDone(id)
	return appendConcernRows(notDoneRows(s, id, n), s, id, n)
}

func notDoneRows(s *aggregate.State, id events.EffectID, n *aggregate.NotDone) (all []row) {
	if n == nil {
		return nil
	}
	for _, k := range n.Records() {
		all = append(all, row{key: append(dependentPrefix(k), id...)})
	}
	if s.IsSuperseded(n) {
		return all
	}
	value := encodeNotDone(n)
	all = append(all, row{append(notDonePrefix(n.Tenant), id...), value})
	if n.DroppedAt != 0 {
		all = append(all, row{append(droppedPrefix(n.DroppedAt), id...), value})
	}
	return all
}

func hasKey(rows []row, key []byte) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return bytes.Equal(r.key, key) })
}

func replaceRows(b *pebble.Batch, old, now []row) (err error) {
	for _, r := range old {
		if !hasKey(now, r.key) {
			err = errors.Join(err, b.Delete(r.key, nil))
		}
	}
	for _, r := range now {
		if !slices.ContainsFunc(old, func(o row) bool { return bytes.Equal(o.key, r.key) && bytes.Equal(o.value, r.value) }) {
			err = errors.Join(err, b.Set(r.key, r.value, nil))
		}
	}
	return err
}

// checkNotDoneRows verifies that the rows of the steps that are not done match the records. All
// records must be in memory.
func checkNotDoneRows(db pebble.Reader, s *aggregate.State) error {
	want := map[string][]byte{}
	s.EachRecord(func(k aggregate.Key, _ []byte) {
		if k.Kind == aggregate.KindEffect || k.Kind == aggregate.KindNotDone {
			for _, r := range stepRows(s, events.EffectID(k.ID)) {
				want[string(r.key)] = r.value
			}
		}
	})
	found := map[string][]byte{}
	for _, table := range []byte{tableNotDone, tableDropped, tableConcern, tableDependent} {
		err := scan(db, []byte{table}, func(rest, value []byte) error {
			found[string(table)+string(rest)] = bytes.Clone(value)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if !maps.EqualFunc(found, want, bytes.Equal) {
		return errors.New("the rows of the steps that are not done do not match the records")
	}
	return nil
}

// encodeNotDone encodes what a reader needs to count a step, or to rule it out, without its record. The
// first name contains the fields that many steps share.
func encodeNotDone(n *aggregate.NotDone) []byte {
	shared := makeKey(0, string(n.Tenant), string(n.Principal), n.UserID, string(n.Operation), string(n.TaskID))[1:]
	b := appendName(nil, string(binary.AppendUvarint(shared, uint64(n.Version))))
	interrupted := uint64(0)
	if n.Interrupted {
		interrupted = 1
	}
	for _, number := range []uint64{n.PreparedIn.Seq, uint64(n.PreparedIn.Index), interrupted, uint64(n.DroppedAt), uint64(n.Since)} {
		b = binary.AppendUvarint(b, number)
	}
	return appendAmounts(b, n.Requested)
}

func appendAmounts(b []byte, amounts events.Amounts) []byte {
	for _, u := range slices.Sorted(maps.Keys(amounts)) {
		b = binary.AppendUvarint(appendName(b, u), uint64(amounts[u]))
	}
	return b
}

// A notDoneDecoder decodes the output of [encodeNotDone] for one state. It reuses its memory, because a
// query can decode every row.
type notDoneDecoder struct {
	state  *aggregate.State
	groups map[string]*notDoneGroup
	units  map[string]events.Unit
}

// A notDoneGroup stands for the steps that share a producer, a task and a version of an operation.
type notDoneGroup struct {
	aggregate.NotDone // the step that was decoded last, with only the encoded fields
	taskEnd           aggregate.TaskEnd
}

func (g *notDoneGroup) isCalledOff() bool { return g.taskEnd.Covers(&g.NotDone) }

func newNotDoneDecoder(s *aggregate.State) *notDoneDecoder {
	return &notDoneDecoder{state: s, groups: map[string]*notDoneGroup{}, units: map[string]events.Unit{}}
}

// maxDecodedGroups limits the memory of a [notDoneDecoder].
const maxDecodedGroups = 4096

// decode returns a step that is valid until the next call.
func (d *notDoneDecoder) decode(b []byte) (*notDoneGroup, error) {
	shared, b, ok := cutBytes(b)
	if !ok {
		return nil, errMalformedName
	}
	g, err := d.group(shared)
	if err != nil {
		return nil, err
	}
	var numbers [5]uint64
	for i := range numbers {
		numbers[i], b, ok = cutNumber(b)
		if !ok {
			return nil, errMalformedName
		}
	}
	g.PreparedIn, g.Interrupted = events.Position{Seq: numbers[0], Index: int(numbers[1])}, numbers[2] == 1
	g.DroppedAt, g.Since = events.Instant(numbers[3]), events.Instant(numbers[4])
	clear(g.Requested)
	if !d.decodeAmounts(g.Requested, b) {
		return nil, errMalformedName
	}
	return g, nil
}

// decodeAmounts adds the output of [appendAmounts] to a map, and reports whether it is well formed.
func (d *notDoneDecoder) decodeAmounts(to events.Amounts, b []byte) bool {
	for len(b) > 0 {
		name, rest, hasName := cutBytes(b)
		amount, rest, hasAmount := cutNumber(rest)
		if !hasName || !hasAmount {
			return false
		}
		unit, known := d.units[string(name)]
		if !known {
			unit = events.Unit(name)
			d.units[string(unit)] = unit
		}
		to[unit], b = int64(amount), rest
	}
	return true
}

func (d *notDoneDecoder) group(shared []byte) (_ *notDoneGroup, err error) {
	if g := d.groups[string(shared)]; g != nil {
		return g, nil
	}
	var names [5]string
	rest := shared
	for i := range names {
		if names[i], rest, err = cutName(rest); err != nil {
			return nil, err
		}
	}
	version, _, ok := cutNumber(rest)
	if !ok {
		return nil, errMalformedName
	}
	g := &notDoneGroup{NotDone: aggregate.NotDone{Tenant: events.Tenant(names[0]), Principal: events.Principal(names[1]), UserID: names[2],
		Operation: events.OperationName(names[3]), TaskID: events.TaskID(names[4]), Version: int64(version), Requested: events.Amounts{}}}
	g.taskEnd = d.state.TaskEndedFor(g.Tenant, g.TaskID, g.Principal)
	if len(d.groups) == maxDecodedGroups {
		clear(d.groups)
	}
	d.groups[string(shared)] = g
	return g, nil
}

func cutNumber(b []byte) (n uint64, rest []byte, ok bool) {
	n, size := binary.Uvarint(b)
	if size <= 0 {
		return 0, nil, false
	}
	return n, b[size:], true
}
