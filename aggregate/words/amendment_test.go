package words

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestIncompleteCountOfWaitingWorkSaysSo(t *testing.T) {
	for want, err := range map[string]error{"at least 40 waiting effects": nil, "could not be counted": errors.New("timeout")} {
		pages := 0
		endless := func(wire.ListRequest) (wire.List[wire.Effect], error) {
			pages++
			return wire.List[wire.Effect]{Items: []wire.Effect{{EffectID: events.EffectID(strconv.Itoa(pages))}}, Cursor: "more"}, err
		}
		got := Units{}.AmendmentWarnings(&wire.Task{}, &wire.TaskAmendRequest{Exposure: events.Amounts{"effects": 1}}, endless)
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("warnings = %q, want one with %q", got, want)
		}
	}
}
