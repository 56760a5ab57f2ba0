package aggregate

import (
	"hash/crc32"

	"github.com/effectd/effectd/events"
)

// runHints lets the state skip snapshot lookups that are certain to find nothing. Hints are never
// stored, so they exist only for runs that have been in memory since they started. The zero value
// does not skip any lookups.
type runHints struct {
	// `unused` is a Bloom filter of the run's causal IDs, with its bits inverted: adding an ID
	// clears two bits instead of setting them.
	unused    [4]uint64
	untallied bool   // true if none of the run's effects has ended yet
	lastUsed  uint64 // the last entry that added an effect to the run
}

// newRunHints returns the hints for a run without effects.
func newRunHints() runHints {
	const all = ^uint64(0)
	return runHints{unused: [...]uint64{all, all, all, all}, untallied: true}
}

// filterBits returns the word index and the bit mask that represent a causal ID in the Bloom
// filter.
func filterBits(id events.CausalID) (word uint32, bits uint64) {
	h := crc32.ChecksumIEEE([]byte(id))
	return h % 4, 1<<(h>>8%64) | 1<<(h>>16%64)
}

// markUsed records that the log entry with sequence number seq added an effect with the given
// causal ID.
func (r *runHints) markUsed(id events.CausalID, seq uint64) {
	word, bits := filterBits(id)
	r.unused[word] &^= bits
	r.lastUsed = seq
}

// isDefinitelyUnused reports whether it is certain that none of the run's effects has this causal
// ID (invariant A4).
func (r *runHints) isDefinitelyUnused(id events.CausalID) bool {
	word, bits := filterBits(id)
	return r.unused[word]&bits != 0
}
