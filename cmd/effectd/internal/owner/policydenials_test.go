package owner

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestCountOfDenialsIsBounded(t *testing.T) {
	c := denialCount{revision: 2, isInside: true, tenants: map[events.Tenant]tenantDenials{}}
	var entry events.Stored
	entry.Events = []events.Event{{Tenant: "shop", Data: events.Prepared{}}, {Tenant: "shop", Data: events.Refused{Reason: events.ReasonPolicyDenied}}}
	for range maxCountedEvents {
		if !c.add(&entry) {
			break
		}
	}
	const want = "revision 2 denied at least 50000 requests of tenant shop"
	if got := c.describe(0); len(got) != 2 || !strings.Contains(got[0], want) || !strings.Contains(got[1], "was not read") {
		t.Errorf("report = %q, want %q and a note about the rest", got, want)
	}
}
