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

// A name was given to another user while the node was stopped, and its clock is not trusted at
// the start. Until the files are loaded the new user gets nothing of the former one, while others
// are served; nor does it if the files cannot be loaded.
func TestSuccessorBeforeTheFiles(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, loads := range map[string]bool{"the files are loaded": true, "the files have a fault": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := running(t, newService(t))
			asked := r.submit("r", "c")
			held, err := r.as("producer").Prepare(t.Context(), charge("r", "held", 7))
			if err != nil {
				t.Fatal(err)
			}
			r.stop()
			r.succeed("producer")
			for i := range 50 { // to load them takes a while
				r.write(fmt.Sprintf("operations/c%d.yaml", i), strings.NewReplacer("URL", "http://127.0.0.1:1", "name: charge", fmt.Sprintf("name: c%d", i)).Replace(chargeContract))
			}
			if !loads {
				r.write("operations/fault.yaml", "name: fault\n")
			}
			r.leap(12 * time.Second) // the clock is trusted again 7 s from now
			r.start()
			if r.status().LedgerID == "" {
				t.Error("the operator is not served")
			}
			for over := time.Now().Add(patience); !r.node.Writes() && time.Now().Before(over); {
				r.inheritsNothing(asked, held)
				time.Sleep(5 * time.Millisecond)
			}
			if !r.node.Writes() {
				t.Fatal("the node does not take over")
			}
			if r.inheritsNothing(asked, held) != loads {
				t.Errorf("the new user is let in: %t", !loads)
			}
			r.openTask("next", 100)
		})
	}
}

// succeed gives a name to another user in the files.
func (r *rig) succeed(who events.Principal) {
	r.Helper()
	h := r.home()
	if err := h.RemoveUser("main", who); err != nil {
		r.Fatal(err)
	}
	if _, _, err := h.AddUser(home.NewUser{Principal: who, Role: events.RoleProducer}); err != nil {
		r.Fatal(err)
	}
}

// leap has the ledger of a stopped node be ahead of this machine's clock.
func (r *rig) leap(d time.Duration) {
	r.Helper()
	r.store(func(js jetstream.JetStream) {
		log, err := eventlog.Attach(r.Context(), js, eventlog.Config{LedgerID: r.home().LedgerID()})
		if err != nil {
			r.Fatal(err)
		}
		ahead := newHands()
		ahead.step(d)
		l, stop := writeUntil(r, ledger.Config{Read: ahead.read}, log)
		defer stop()
		if err := tick(r, l, log); err != nil {
			r.Fatal(err)
		}
	})
}

// inheritsNothing has the new producer ask for what the former one had; false if it is not
// let in.
func (r *rig) inheritsNothing(asked, held wire.Effect) bool {
	r.Helper()
	c, err := client.Dial(r.node.Ready().NATSURL, filepath.Join(r.dir, "keys/producer.nk"), "main", "producer")
	if err != nil {
		return false
	}
	defer c.Close()
	if got, err := c.Get(r.Context(), wire.GetRequest{EffectID: asked.EffectID}); err == nil {
		r.Errorf("it reads what the former one asked for: %s", got.State)
	}
	if got, err := c.Admit(r.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: sealed("r", "held")}); err == nil {
		r.Errorf("it has sent what the former one had prepared: %s", got.State)
	}
	return true
}
