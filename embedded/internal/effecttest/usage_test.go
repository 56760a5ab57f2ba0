package effecttest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The usage report shows exactly how much storage each principal and each operation uses.
func TestUsageReportsSizesByPrincipalAndOperation(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
	s.SetHandler(testnode.DropConnection)
	testnode.WantUnknown(t, r.Submit("r", "lost"), events.ReasonResponseLost)
	s.SetHandler(nil)
	for _, causal := range []string{"1", "2"} {
		testnode.WantSettled(t, r.Submit("r", causal), events.OutcomeSucceeded)
	}
	last := r.LastSeq()
	testnode.Eventually(t, "the projection has caught up", func() bool { return r.Status().Seq >= last })
	var u wire.UsageReply
	var used wire.Usage
	testnode.Eventually(t, "usage and status agree", func() bool {
		var err error
		if u, err = r.UserClient("auditor").Usage(t.Context()); err != nil {
			t.Fatal(err)
		}
		used = r.Status().Usage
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
