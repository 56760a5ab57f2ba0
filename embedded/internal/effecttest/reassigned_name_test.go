package effecttest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// While the node is stopped, a user's name is given to a new user. The node then starts with an
// untrusted clock. The new user must not inherit any access from the previous one, even if the
// configuration files are invalid or have not been loaded yet. Other users must still be served.
func TestReassignedNameInheritsNothingAtStartup(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, loads := range map[string]bool{"the files are loaded": true, "the files are invalid": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := testnode.Start(t, testnode.NewService(t))
			asked := r.Submit("r", "c")
			held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 7))
			if err != nil {
				t.Fatal(err)
			}
			r.Stop()
			reassignName(r, "producer")
			// Add many operation files, so that loading the configuration takes a while.
			for i := range 50 {
				r.WriteFile(fmt.Sprintf("operations/c%d.yaml", i), strings.NewReplacer("URL", "http://127.0.0.1:1", "name: charge", fmt.Sprintf("name: c%d", i)).Replace(testnode.ChargeContract))
			}
			if !loads {
				r.WriteFile("operations/fault.yaml", "name: fault\n")
			}
			// The clock will become trusted again in 7 seconds.
			advanceLedgerTime(r, 12*time.Second)
			r.Start()
			if r.Status().LedgerID == "" {
				t.Error("the operator is not served")
			}
			for deadline := time.Now().Add(testnode.WaitTimeout); !r.Node.Writes() && time.Now().Before(deadline); {
				checkCannotAccessPreviousUserEffects(r, asked, held)
				time.Sleep(5 * time.Millisecond)
			}
			if !r.Node.Writes() {
				t.Fatal("the node does not take over")
			}
			if checkCannotAccessPreviousUserEffects(r, asked, held) != loads {
				t.Errorf("the new user can connect: %t", !loads)
			}
			r.OpenTask("next", 100)
		})
	}
}

// reassignName edits the configuration files to give an existing name to a new user.
func reassignName(r *testnode.Fixture, who events.Principal) {
	r.Helper()
	h := r.OpenHome()
	if err := h.RemoveUser("main", who); err != nil {
		r.Fatal(err)
	}
	if _, _, err := h.AddUser(home.NewUser{Principal: who, Role: events.RoleProducer}); err != nil {
		r.Fatal(err)
	}
}

// advanceLedgerTime moves the ledger time of a stopped node ahead of the wall clock.
func advanceLedgerTime(r *testnode.Fixture, d time.Duration) {
	r.Helper()
	r.WithStore(func(js jetstream.JetStream) {
		log, err := eventlog.Attach(r.Context(), js, eventlog.Config{LedgerID: r.OpenHome().LedgerID()})
		if err != nil {
			r.Fatal(err)
		}
		ahead := newFakeClock()
		ahead.stepWallClock(d)
		l, stop := testnode.StartStoppableWriter(r, ledger.Config{Read: ahead.read}, log)
		defer stop()
		if err := tryWrite(r, l, log); err != nil {
			r.Fatal(err)
		}
	})
}

// checkCannotAccessPreviousUserEffects checks that the new producer cannot access the previous
// producer's effects. It returns false if the new producer cannot connect.
func checkCannotAccessPreviousUserEffects(r *testnode.Fixture, asked, held wire.Effect) bool {
	r.Helper()
	c, err := client.Dial(r.Node.Ready().NATSURL, filepath.Join(r.Dir, "keys/producer.nk"), "main", "producer")
	if err != nil {
		return false
	}
	defer c.Close()
	if got, err := c.Get(r.Context(), wire.GetRequest{EffectID: asked.EffectID}); err == nil {
		r.Errorf("the new user read the former user's effect: %s", got.State)
	}
	if got, err := c.Admit(r.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")}); err == nil {
		r.Errorf("the new user admitted the former user's effect: %s", got.State)
	}
	return true
}
