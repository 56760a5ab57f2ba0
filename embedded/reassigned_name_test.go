package embedded_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/tiertest"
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
			r := startFixture(t, newService(t))
			asked := r.submit("r", "c")
			held, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("r", "held", 7))
			if err != nil {
				t.Fatal(err)
			}
			r.stop()
			r.reassignName("producer")
			// Add many operation files, so that loading the configuration takes a while.
			for i := range 50 {
				r.writeFile(fmt.Sprintf("operations/c%d.yaml", i), strings.NewReplacer("URL", "http://127.0.0.1:1", "name: charge", fmt.Sprintf("name: c%d", i)).Replace(chargeContract))
			}
			if !loads {
				r.writeFile("operations/fault.yaml", "name: fault\n")
			}
			// The clock will become trusted again in 7 seconds.
			r.advanceLedgerTime(12 * time.Second)
			r.start()
			if r.status().LedgerID == "" {
				t.Error("the operator is not served")
			}
			for deadline := time.Now().Add(waitTimeout); !r.node.Writes() && time.Now().Before(deadline); {
				r.checkCannotAccessPreviousUserEffects(asked, held)
				time.Sleep(5 * time.Millisecond)
			}
			if !r.node.Writes() {
				t.Fatal("the node does not take over")
			}
			if r.checkCannotAccessPreviousUserEffects(asked, held) != loads {
				t.Errorf("the new user can connect: %t", !loads)
			}
			r.openTask("next", 100)
		})
	}
}

// reassignName edits the configuration files to give an existing name to a new user.
func (r *fixture) reassignName(who events.Principal) {
	r.Helper()
	h := r.openHome()
	if err := h.RemoveUser("main", who); err != nil {
		r.Fatal(err)
	}
	if _, _, err := h.AddUser(home.NewUser{Principal: who, Role: events.RoleProducer}); err != nil {
		r.Fatal(err)
	}
}

// advanceLedgerTime moves the ledger time of a stopped node ahead of the wall clock.
func (r *fixture) advanceLedgerTime(d time.Duration) {
	r.Helper()
	r.withStore(func(js jetstream.JetStream) {
		log, err := eventlog.Attach(r.Context(), js, eventlog.Config{LedgerID: r.openHome().LedgerID()})
		if err != nil {
			r.Fatal(err)
		}
		ahead := newFakeClock()
		ahead.stepWallClock(d)
		l, stop := startStoppableWriter(r, ledger.Config{Read: ahead.read}, log)
		defer stop()
		if err := tryWrite(r, l, log); err != nil {
			r.Fatal(err)
		}
	})
}

// checkCannotAccessPreviousUserEffects checks that the new producer cannot access the previous
// producer's effects. It returns false if the new producer cannot connect.
func (r *fixture) checkCannotAccessPreviousUserEffects(asked, held wire.Effect) bool {
	r.Helper()
	c, err := client.Dial(r.node.Ready().NATSURL, filepath.Join(r.dir, "keys/producer.nk"), "main", "producer")
	if err != nil {
		return false
	}
	defer c.Close()
	if got, err := c.Get(r.Context(), wire.GetRequest{EffectID: asked.EffectID}); err == nil {
		r.Errorf("the new user read the former user's effect: %s", got.State)
	}
	if got, err := c.Admit(r.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: newSealedContext("r", "held")}); err == nil {
		r.Errorf("the new user admitted the former user's effect: %s", got.State)
	}
	return true
}
