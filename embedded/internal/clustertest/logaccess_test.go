package clustertest

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An auditor who is stored without `log`, as by 0.10.0, loses the log but not its place in it.
func TestAuditorWithoutGrantKeepsItsConsumers(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	h := r.OpenHome()
	_, _, err := h.AddUser(home.NewUser{Tenant: "eu", Principal: "ana", Role: events.RoleAuditor, Log: true})
	testnode.Must(t, err)
	x := r.SwitchToExternalServer() // its configuration goes on granting the log
	r.Start()
	setLog := func(log *bool) {
		t.Helper()
		users, err := h.Users()
		testnode.Must(t, err)
		users[slices.IndexFunc(users, func(u events.User) bool { return u.Principal == "ana" })].Log = log
		testnode.Must(t, h.SetUsers(users))
		r.Reload()
	}
	wantItems := func(want int) {
		t.Helper()
		a, err := r.UserClient("operator").Attention(t.Context())
		if err != nil || len(a.Items) != want || want > 0 && !strings.Contains(a.Items[0].Message, "eu/ana") {
			t.Fatalf("items = %+v, %v; want %d about eu/ana", a.Items, err, want)
		}
	}
	js := x.Connect()
	before, err := js.Consumer(t.Context(), wire.LogStream, "audit-eu-ana")
	testnode.Must(t, err)
	wantKept := func() {
		t.Helper()
		c, err := js.Consumer(t.Context(), wire.LogStream, "audit-eu-ana")
		if err != nil || !c.CachedInfo().Created.Equal(before.CachedInfo().Created) {
			t.Fatalf("the consumer was deleted or replaced (%v), want it kept", err)
		}
	}
	wantItems(0)

	setLog(nil)
	r.Restart()
	wantKept()
	wantItems(1)
	report, err := offline.CheckPermissions(t.Context(), r.Opts)
	if err != nil || len(report.Excess) != 1 || !strings.Contains(report.Excess[0], "eu/ana can publish to $JS.API.STREAM.MSG.GET.EFFECTS") {
		t.Errorf("excess permissions = %q, %v; want eu/ana's access to the log", report.Excess, err)
	}

	setLog(new(true))
	wantKept()
	wantItems(0)

	setLog(new(false))
	wantItems(0)
	if _, err := js.Consumer(t.Context(), wire.LogStream, "audit-eu-ana"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("reading the consumer after log: false: %v, want it deleted", err)
	}
}
