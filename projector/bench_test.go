package projector

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkApply applies and stores 64 entries. Each entry prepares, permits and admits 33 effects,
// for a total of 99 events per entry.
func BenchmarkApply(b *testing.B) {
	w := newSimulatedLedger(b)
	setup := len(w.entries)
	w.appendAdmissionEntries(64, 33)
	b.ReportAllocs()
	applied := 0
	for b.Loop() {
		b.StopTimer()
		p := mustOpen(b, b.TempDir(), nil)
		mustApply(b, p, w.entries[:setup]...)
		b.StartTimer()
		mustApply(b, p, w.entries[setup:]...)
		p.drainBacklog()
		b.StopTimer()
		mustClose(b, p)
		applied += 64 * 99
		b.StartTimer()
	}
	b.ReportMetric(float64(applied)/b.Elapsed().Seconds(), "events/s")
}

// appendAdmissionEntries appends the given number of entries, each of which prepares and admits the
// given number of effects.
func (w *simulatedLedger) appendAdmissionEntries(entries, effects int) {
	for range entries {
		commands := make([]aggregate.Command, effects)
		for i := range commands {
			commands[i] = w.newPrepareCommand(producer, "charge", "root", "r1", true)
		}
		w.mustExecute(commands...)
	}
}

// BenchmarkList reads 50-item pages from a list of 2,000 effects.
func BenchmarkList(b *testing.B) {
	w := newSimulatedLedger(b)
	w.appendAdmissionEntries(20, 100)
	p := mustOpen(b, b.TempDir(), nil)
	defer mustClose(b, p)
	mustApply(b, p, w.entries...)
	q := newTestQueries(p, w)
	for _, who := range []aggregate.Caller{producer, operator} {
		b.Run(string(who.Principal), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				mustCall[*wire.List[*wire.Effect]](b, q, who, wire.EffectList, `{"state":"admitted"}`)
			}
		})
	}
}

// BenchmarkOpen measures how long it takes to open a projection that contains 2,000 effects.
func BenchmarkOpen(b *testing.B) {
	w := newSimulatedLedger(b)
	w.appendAdmissionEntries(20, 100)
	dir := b.TempDir()
	p := mustOpen(b, dir, nil)
	mustApply(b, p, w.entries...)
	mustClose(b, p)
	for b.Loop() {
		mustClose(b, mustOpen(b, dir, nil))
	}
}

// BenchmarkChanges reads a producer's 100 changed effects, alone and among 100 other producers that
// are as busy. The changes come from memory, or from the store as after a restart.
func BenchmarkChanges(b *testing.B) {
	for _, others := range []int{0, 100} {
		w := newSimulatedLedger(b)
		users := []events.User{{Tenant: "main", Principal: operator.Principal, PublicKey: "U" + string(operator.Actor()), Role: events.RoleOperator}}
		task := w.newOpenTaskCommand("shared", time.Hour).(aggregate.OpenTask)
		task.Request.Holders = nil
		for i := range others + 1 {
			name := events.Principal(fmt.Sprint("p", i))
			users = append(users, events.User{Tenant: "main", Principal: name, PublicKey: "U" + string(name), Role: events.RoleProducer})
			task.Request.Holders = append(task.Request.Holders, events.ActorOf("main", name))
		}
		w.mustExecute(aggregate.ChangeAccess{Users: users}, task)
		for range 100 {
			var commands []aggregate.Command
			for _, u := range users[1:] {
				commands = append(commands, w.newPrepareCommand(aggregate.Caller{Tenant: "main", Principal: u.Principal}, "charge", "shared", events.RunID(u.Principal), true))
			}
			w.mustExecute(commands...)
		}
		dir := b.TempDir()
		for _, source := range []string{"memory", "store"} {
			p := mustOpen(b, dir, nil)
			p.opts.Now = func() events.Instant { return w.at.Add(time.Second) }
			mustApply(b, p, w.entries[p.State().Seq():]...)
			b.Run(fmt.Sprintf("%s/others=%d", source, others), func(b *testing.B) {
				for q := newTestQueries(p, w); b.Loop(); {
					if page := readChanges(b, q, aggregate.Caller{Tenant: "main", Principal: "p0"}, "", 100); len(page.Items) != 100 {
						b.Fatalf("%d effects, want 100", len(page.Items))
					}
				}
			})
			mustClose(b, p)
		}
	}
}
