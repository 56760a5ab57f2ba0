package ledger

import (
	"encoding/binary"
	"io"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/events"
)

// An idSource generates the ULIDs from which decisions derive their IDs (invariant W16). After the
// timestamp, a ULID has a 32-bit counter, which starts each millisecond at a random value, and 48
// random bits. [ulid.Monotonic] does not fit, because it can fail on overflow, and its steps can be
// shorter than the run of IDs that one decision uses.
type idSource struct {
	millisecond uint64
	counter     uint32
}

func (s *idSource) next(at events.Instant, entropy io.Reader) ulid.ULID {
	id := ulid.MustNew(ulid.Timestamp(at.Time()), entropy)
	counter := id[6:10]
	if id.Time() != s.millisecond {
		// The top bit is clear, so that the counter has room to grow.
		s.millisecond, s.counter = id.Time(), binary.BigEndian.Uint32(counter)>>1
	}
	s.counter++
	binary.BigEndian.PutUint32(counter, s.counter)
	return id
}
