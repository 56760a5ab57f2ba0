package aggregate

import "github.com/effectd/effectd/events"

// The limits on the records in memory are counts. A large record counts as several, so that those
// limits also bound the bytes.
const (
	ordinaryRecordBytes = 7 << 10 // enough for an effect with a small payload
	bytesPerExtraWeight = 1 << 10
)

// extraWeight returns how many further records a record of the given size counts as.
func extraWeight(size int64) int { return int(max(0, size-ordinaryRecordBytes) / bytesPerExtraWeight) }

// ExtraWeight returns how many further records the effect counts as in a limit such as [Resident].
// It is zero below 8 KiB, and for a nil effect.
func (e *Effect) ExtraWeight() int {
	if e == nil {
		return 0
	}
	return extraWeight(e.Size)
}

// setEffect puts a record into memory. It updates no index.
func (s *State) setEffect(e *Effect) {
	old, _ := s.effects.Set(string(e.ID), e)
	s.extraWeight += e.ExtraWeight() - old.ExtraWeight()
}

// deleteEffect removes a record from memory. It updates no index.
func (s *State) deleteEffect(id events.EffectID) {
	old, _ := s.effects.Delete(string(id))
	s.extraWeight -= old.ExtraWeight()
}

// residentWeight returns the number of evictable records in memory, plus their extra weight.
func (s *State) residentWeight() int { return s.countResidentRecords() + s.extraWeight }

// backlogWeight returns the number of waiting effects, plus the extra weight of those in memory.
func (s *State) backlogWeight() int {
	weight := s.grouped
	if s.extraWeight == 0 {
		return weight
	}
	s.members.Scan(func(_ string, id events.EffectID) bool {
		e, _ := s.effects.Get(string(id))
		weight += e.ExtraWeight()
		return true
	})
	return weight
}
