package projector

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An operation list that does not fit in one message is split into pages, which together contain
// each operation exactly once.
func TestLargeOperationListIsPaginated(t *testing.T) {
	w := newSimulatedLedger(t)
	for i := range 50 {
		c, err := operation.Compile("x.yaml", fmt.Appendf(nil, "name: big\nversion: %d\ninput: {description: %s}\nresource: x\nadapter: {kind: nats}\n",
			i+1, strings.Repeat("x", 45_000)))
		if err != nil {
			t.Fatal(err)
		}
		w.mustExecute(aggregate.RegisterOperation{Contract: c})
	}
	_, q := newPopulatedProjection(t, w)
	for limit, wantPages := range map[int]int{0: 2, 13: 4} {
		seen, items, pages := map[events.Digest]bool{}, 0, 0
		for cursor := ""; pages == 0 || cursor != ""; pages++ {
			page := mustCall[*wire.List[wire.Operation]](t, q, producer, wire.OperationList, fmt.Sprintf(`{"limit":%d,"cursor":%q}`, limit, cursor))
			if size := len(events.CanonicalOf(page)); size > 2<<20 {
				t.Fatalf("a page has %d bytes", size)
			}
			for _, o := range page.Items {
				seen[o.Digest] = true
			}
			cursor, items = page.Cursor, items+len(page.Items)
		}
		if pages != wantPages || items != 52 || len(seen) != 52 {
			t.Errorf("limit %d: %d items, %d distinct, in %d pages", limit, items, len(seen), pages)
		}
	}
	if refusal := mustRefuse(t, q, producer, wire.OperationList, `{"cursor":"x"}`); refusal.Field != "cursor" {
		t.Error(refusal)
	}
}
