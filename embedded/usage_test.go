package embedded_test

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The usage report shows exactly how much storage each principal and each operation uses.
func TestUsageReportsSizesByPrincipalAndOperation(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, protectedPayloadEdits...)
	s.setHandler(dropConnection)
	wantUnknown(t, r.submit("r", "lost"), events.ReasonResponseLost)
	s.setHandler(nil)
	for _, causal := range []string{"1", "2"} {
		wantSettled(t, r.submit("r", causal), events.OutcomeSucceeded)
	}
	last := r.lastSeq()
	eventually(t, "the projection has caught up", func() bool { return r.status().Seq >= last })
	var u wire.UsageReply
	var used wire.Usage
	eventually(t, "usage and status agree", func() bool {
		var err error
		if u, err = r.userClient("auditor").Usage(t.Context()); err != nil {
			t.Fatal(err)
		}
		used = r.status().Usage
		return u.Usage == used && used.LogBytes > 0
	})
	want := wire.Holding{Principal: "producer", Operation: "charge", Records: 3, Bytes: used.LiveBytes, Open: 1, Protected: 3}
	if len(u.Items) != 1 || u.Items[0] != want || u.Usage != used || u.Payloads.Count != 3 || u.Payloads.Reason != "" {
		t.Errorf("%+v, want %+v", u, want)
	}
	if c := u.Collectable; c[0].Records != 0 || c[len(c)-1].Records != 2 {
		t.Errorf("%+v: want the two terminal effects to be collectable within a year", c)
	}
	if u.LogFree <= 0 || u.LogFree+u.LogKept+u.Usage.LogBytes > u.Limits.LogBytes {
		t.Errorf("%d free, %d kept, %d used", u.LogFree, u.LogKept, u.Usage.LogBytes)
	}
}
