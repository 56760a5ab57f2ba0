package aggregate

import (
	"hash/crc32"

	"github.com/effectd/effectd/events"
)

// runHints lets the state skip snapshot reads that would find nothing. Hints are never stored, and
// exist only for runs that have been in memory since they started. With the zero value, every read
// goes to the snapshot.
type runHints struct {
	// unused is an inverted Bloom filter of the run's causal ids. Each id clears two bits.
	unused    [4]uint64
	untallied bool   // no effect of the run has ended
	lastUsed  uint64 // the last entry that added an effect to the run
}

// newRunHints returns the hints for a run without effects.
func newRunHints() runHints {
	const all = ^uint64(0)
	return runHints{unused: [...]uint64{all, all, all, all}, untallied: true}
}

// filterBits returns the position of a causal id in the filter.
func filterBits(id events.CausalID) (word uint32, bits uint64) {
	h := crc32.ChecksumIEEE([]byte(id))
	return h % 4, 1<<(h>>8%64) | 1<<(h>>16%64)
}

// markUsed records that entry seq added an effect with the given causal id.
func (r *runHints) markUsed(id events.CausalID, seq uint64) {
	word, bits := filterBits(id)
	r.unused[word] &^= bits
	r.lastUsed = seq
}

// isDefinitelyUnused reports whether the run definitely has no effect with this causal id (A4).
func (r *runHints) isDefinitelyUnused(id events.CausalID) bool {
	word, bits := filterBits(id)
	return r.unused[word]&bits != 0
}
