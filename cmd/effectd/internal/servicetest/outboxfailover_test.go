//go:build system || soak

package servicetest

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A failover has a primary and its synchronous standby. The relay reaches the primary through a proxy.
type failover struct {
	old, next *postgres
	proxy     *testkit.Proxy
	target    atomic.Pointer[string] // of the proxy
}

func TestOutboxFollowsAFailover(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for name, c := range map[string]struct {
		listsBoth bool
		depose    func(f *failover)
	}{
		"the old primary returns as a standby": {true, func(f *failover) {
			f.old.kill()
			writeFile(f.old.t, f.old.dir, "data/standby.signal", "")
			f.old.start()
		}},
		"the old primary becomes read-only": {true, func(f *failover) {
			f.old.query("postgres://postgres@"+f.old.address, "alter system set default_transaction_read_only = on")
			f.old.query("postgres://postgres@"+f.old.address, "select pg_reload_conf()")
		}},
		"the old primary hangs": {true, func(f *failover) {
			mute := must(net.Listen("tcp", "127.0.0.1:0"))(f.old.t)
			f.old.t.Cleanup(func() { mute.Close() })
			f.target.Store(new(mute.Addr().String()))
			f.proxy.Forget()
		}},
		"the name moves while the old primary runs": {false, func(f *failover) { f.target.Store(&f.next.address) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOutboxSetup(t)
			f := &failover{old: s.postgres, next: s.postgres.startStandby()}
			s.query("alter system set synchronous_standby_names = '*'")
			s.query("select pg_reload_conf()")
			f.target.Store(&f.old.address)
			f.proxy = testkit.StartProxyFunc(t, func() string { return *f.target.Load() }, 0)
			hosts := f.proxy.Address
			if c.listsBoth {
				hosts += "," + f.next.address
			}
			s.pooler = strings.Replace(s.database, f.old.address, hosts, 1)
			s.startRelay("relay")
			s.query(s.orderSQL(0))
			s.await(0, "done")

			// The first half of the orders is on its way during the failover.
			const orders = 20
			insert := func(from, to int) {
				for id := from; id <= to; id++ {
					s.query(s.orderSQL(id))
				}
			}
			insert(1, orders/2)
			c.depose(f)
			f.next.run(f.next.command("pg_ctl", "promote", "-D", "data"))
			promoted := time.Now()
			s.postgres, s.database = f.next, strings.Replace(s.database, f.old.address, f.next.address, 1)
			insert(orders/2+1, orders)
			s.awaitRows(orders+1, "status = 'done'")
			t.Logf("all rows were done %.1f s after the promotion", time.Since(promoted).Seconds())
			for id := range orders + 1 {
				s.wantCharges(1, id)
			}
		})
	}
}

// An ORM writes back every column, with the values that it has read.
func TestOutboxAcceptsAnUpdateOfAllColumns(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := newOutboxDatabase(t)
	s.query(s.block("insert into outbox"))
	s.query("create table loaded as select * from outbox")
	save := func(pairs ...string) (string, error) {
		values := strings.NewReplacer(pairs...).Replace("l.step, l.task, l.operation, l.payload, l.send_at, l.status, l.reason, l.effect_id, l.entry, l.since, l.due")
		out, err := s.postgres.command("psql", s.database, "-c", fmt.Sprintf(`update outbox
			set (step, task, operation, payload, send_at, status, reason, effect_id, entry, since, due) = (%s) from loaded l`, values)).CombinedOutput()
		return string(out), err
	}
	wantRefusal := func(words string, pairs ...string) {
		t.Helper()
		if out, err := save(pairs...); err == nil || !strings.Contains(out, words) {
			t.Errorf("an update with %q printed %q, want a refusal with %q", pairs, out, words)
		}
	}
	if out, err := save("l.send_at", "now() + interval '1 day'"); err != nil {
		t.Fatalf("moving a new row: %s, want success", out)
	}
	if got := s.query("select due = send_at and send_at < now() + interval '2 days' from outbox"); got != "t" {
		t.Errorf("the moved row is due at its new time = %s, want t", got)
	}
	for column, value := range map[string]string{"l.step": "'other'", "l.task": "'other'", "l.operation": "'other'", "l.payload": `l.payload || '{"cents": 1}'`} {
		wantRefusal("cannot be edited", column, value)
	}

	s.query("update outbox set send_at = l.send_at from loaded l; update outbox set status = 'sending'")
	wantRefusal("cannot be edited", "l.send_at", "now()")
	wantRefusal("would overwrite its status")

	s.query("truncate loaded; insert into loaded select * from outbox; update outbox set due = '-infinity'")
	if out, err := save(); err != nil {
		t.Errorf("saving an unchanged row: %s, want success", out)
	}
	if got := s.query("select due from outbox"); got != "-infinity" {
		t.Errorf("due = %s, want the relay's -infinity", got)
	}
}
