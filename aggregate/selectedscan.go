package aggregate

import (
	"bytes"
	"iter"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/workers"
)

// effectsOf yields the uncollected effects of some operations in ID order.
func (s *State) effectsOf(operations ...events.OperationName) iter.Seq[*Effect] {
	return func(yield func(*Effect) bool) {
		for _, e := range scanSelectedRecords(s, s.effects, KindEffect, mentionsOperation(operations...)) {
			isSelected := e.Prepared != nil && slices.Contains(operations, e.Operation())
			if isSelected && !yield(e) {
				return
			}
		}
	}
}

// mentionsOperation returns a test that every stored effect and tombstone of the operations passes, because
// records are canonical. Others can pass it too, for example because of their payload.
func mentionsOperation(operations ...events.OperationName) func(Row) bool {
	var members [][]byte
	for _, o := range operations {
		members = append(members, events.AppendCanonical([]byte(`operation":`), o))
	}
	return func(r Row) bool {
		return slices.ContainsFunc(members, func(member []byte) bool { return bytes.Contains(r.Value, member) })
	}
}

// scanSelectedRecords is like [scanMergedRecords], but decodes only the stored rows that pass a test,
// and does so in parallel. It yields every record that is in memory.
func scanSelectedRecords[T any](s *State, held sortedMap[*T], kind Kind, isSelected func(Row) bool) iter.Seq2[string, *T] {
	type record struct {
		id    string
		value *T
	}
	decode := func(rows []Row) (records []record) {
		for _, r := range rows {
			if isSelected(r) {
				records = append(records, record{r.ID, decodeRecord[T](s, r.Value)})
			}
		}
		return records
	}
	stored := func(yield func(string, *T) bool) {
		for records := range workers.InOrder(s.rowBatches(kind), decode) {
			for _, r := range records {
				if !yield(r.id, r.value) {
					return
				}
			}
		}
	}
	return mergeRecords(held, "", stored, func(v *T) *T { return v })
}

// rowBatches yields the snapshot's rows of a kind, in batches that are bounded like those of a digest.
func (s *State) rowBatches(kind Kind) iter.Seq[[]Row] {
	return func(yield func([]Row) bool) {
		var batch []Row
		size := 0
		for r := range s.scanRows(kind, "") {
			batch, size = append(batch, r), size+len(r.Value)
			if len(batch) < rowsPerPage && size < digestBatchBytes {
				continue
			}
			if !yield(batch) {
				return
			}
			batch, size = make([]Row, 0, len(batch)), 0
		}
		yield(batch)
	}
}
