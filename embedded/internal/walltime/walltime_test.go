package walltime

import (
	"reflect"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestConvertKeepsTheOriginalAndSignedTimes(t *testing.T) {
	const ledger, wall = 9e9, 8e9
	replies := func(at events.Instant) []any {
		effect := &wire.Effect{CreatedAt: at, Receipt: &events.Receipt{CommittedAt: ledger}}
		return []any{nil, &wire.List[*wire.Effect]{Items: []*wire.Effect{effect, effect}}, &wire.Error{Effect: effect}, &wire.Authority{Deadline: at},
			wire.Status{Time: ledger, Pauses: []wire.Pause{{Since: at}}}, wire.Included{EntryTime: ledger}, wire.ClockReply{Time: ledger},
			wire.Denial{Time: at, QueuedAt: wall}}
	}
	original := replies(ledger)
	if got, want := Convert(aggregate.Clock{{At: 2e9, OffsetMS: 1000}}, original), replies(wall); !reflect.DeepEqual(got, want) {
		t.Errorf("converted = %s, want %s", events.CanonicalOf(got), events.CanonicalOf(want))
	}
	if !reflect.DeepEqual(original, replies(ledger)) {
		t.Errorf("original = %s, want it unchanged", events.CanonicalOf(original))
	}
}
