package aggregate

import (
	"hash/crc32"

	"github.com/effectd/effectd/events"
)

// recent is what a state knows of a run that it has held in memory since the run began. It is
// never stored, and only spares reads of the snapshot that would find nothing: the zero value
// knows nothing, so everything is read.
type recent struct {
	// unused is a Bloom filter of the causal ids of the run, inverted: each clears two bits.
	unused    [4]uint64
	untallied bool   // none of its effects has ended
	asked     uint64 // the last entry that gave it an effect
}

// begun is what is known of a run that has no effect yet.
func begun() recent {
	const all = ^uint64(0)
	return recent{unused: [...]uint64{all, all, all, all}, untallied: true}
}

// bitsOf is the place of a causal id in the filter.
func bitsOf(id events.CausalID) (word uint32, bits uint64) {
	h := crc32.ChecksumIEEE([]byte(id))
	return h % 4, 1<<(h>>8%64) | 1<<(h>>16%64)
}

// use notes that an entry names an effect of the run so.
func (r *recent) use(id events.CausalID, seq uint64) {
	word, bits := bitsOf(id)
	r.unused[word] &^= bits
	r.asked = seq
}

// lacks reports whether the run surely has no effect of this name (A4).
func (r *recent) lacks(id events.CausalID) bool {
	word, bits := bitsOf(id)
	return r.unused[word]&bits != 0
}
