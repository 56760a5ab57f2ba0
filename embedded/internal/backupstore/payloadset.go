package backupstore

import (
	"slices"
	"sort"
)

// A payloadSet is a set of payloads in the order of the stream. Adding at its end and removing take
// amortized time in proportion to the change. A payload takes 24 bytes.
type payloadSet struct {
	ids       []PayloadID
	isRemoved []bool // by the index in ids
	size      uint64
}

func (s *payloadSet) has(id PayloadID) bool {
	i, found := slices.BinarySearchFunc(s.ids, id, PayloadID.compare)
	return found && !s.isRemoved[i]
}

// add adds sorted payloads.
func (s *payloadSet) add(ids []PayloadID) {
	if len(ids) == 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(s.ids, ids[0], PayloadID.compare)
	tail := slices.Clone(ids)
	for i := at; i < len(s.ids); i++ {
		if !s.isRemoved[i] {
			tail = append(tail, s.ids[i])
			s.size--
		}
	}
	slices.SortFunc(tail, PayloadID.compare)
	tail = slices.Compact(tail)
	s.ids, s.isRemoved = append(s.ids[:at], tail...), append(s.isRemoved[:at], make([]bool, len(tail))...)
	s.size += uint64(len(tail))
}

// remove removes and returns the payloads from sequence number `first` to `last`, except for one.
func (s *payloadSet) remove(first, last uint64, except PayloadID) (removed []PayloadID) {
	for i := sort.Search(len(s.ids), func(i int) bool { return s.ids[i].Seq >= first }); i < len(s.ids) && s.ids[i].Seq <= last; i++ {
		if !s.isRemoved[i] && s.ids[i] != except {
			s.isRemoved[i], removed = true, append(removed, s.ids[i])
		}
	}
	s.size -= uint64(len(removed))
	for len(s.ids) > 0 && s.isRemoved[0] {
		s.ids, s.isRemoved = s.ids[1:], s.isRemoved[1:]
	}
	if uint64(len(s.ids)) > 2*s.size {
		s.ids = s.filter(func(PayloadID) bool { return true })
		s.isRemoved = make([]bool, len(s.ids))
	}
	return removed
}

// filter returns the payloads that match.
func (s *payloadSet) filter(matches func(PayloadID) bool) (ids []PayloadID) {
	for i, id := range s.ids {
		if !s.isRemoved[i] && matches(id) {
			ids = append(ids, id)
		}
	}
	return ids
}
