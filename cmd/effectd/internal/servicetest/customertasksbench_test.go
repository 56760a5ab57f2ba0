//go:build system || soak

package servicetest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkCustomerTasks compares the rate of 84 healthy customers on two ledgers, which take turns. On one
// of them, 15 other customers fail and one loops. The first turn includes their requests and the first
// holds of the version. Run it like [BenchmarkBacklog]. EFFECTD_BENCH_TURNS is the number of turns
// (default 11), in each of which a healthy customer has 20 messages.
//
// The last ratio was 0.86, or 0.96 after the first turn. The first holds delay the healthy customers once, by
// about 10 s.
func BenchmarkCustomerTasks(b *testing.B) {
	tiertest.System(b)
	const each = 20
	turns := must(strconv.Atoi(cmp.Or(benchSetting("TURNS"), "11")))(b)
	quiet, troubled := startTextLedger(b), startTextLedger(b)
	for turn := range turns {
		pair := []*textLedger{quiet, troubled}
		if turn%2 == 1 { // a steady drift of the machine cancels out
			slices.Reverse(pair)
		}
		for _, l := range pair {
			l.measureTurn(func() {
				if turn == 0 && l == troubled {
					l.day.queueTroubles(largeTextBacklog)
				}
				l.day.sendRounds(each)
			})
		}
	}
	for _, c := range failingTexters() {
		if len(troubled.day.requestsOf(c, time.Time{})) == 0 {
			b.Errorf("customer %d had no send, want it to have failed", c)
		}
	}
	quiet.report("quiet/s", float64(turns*each*healthyTexters)/sumOf(quiet.seconds))
	quiet.report("first-turn-delay-s", troubled.seconds[0]-quiet.seconds[0])
	quiet.report("day-rate-ratio", sumOf(quiet.seconds)/sumOf(troubled.seconds))
	quiet.report("later-rate-ratio", sumOf(quiet.seconds[1:])/sumOf(troubled.seconds[1:]))
	quiet.report("later-cpu-ratio", sumOf(troubled.cpuSeconds[1:])/sumOf(quiet.cpuSeconds[1:]))
}

func sumOf(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum
}

// A textLedger is the ledger of a [textDay], with the measurements of each turn.
type textLedger struct {
	*measuredLedger
	day                 *textDay
	seconds, cpuSeconds []float64
}

// startTextLedger turns the automatic queries off, because they would run during the other ledger's turn.
func startTextLedger(b *testing.B) *textLedger {
	l := &textLedger{measuredLedger: newMeasuredLedger(b), day: newTextDay(b)}
	writeFile(b, filepath.Join(l.dataDir(0), "operations"), "sms.yaml", disableAutoReconcile(l.day.editContract(readBundledContract(b, "twilio-sms"))))
	secrets := filepath.Join(l.dataDir(0), "secrets")
	check(b, os.MkdirAll(secrets, 0o700))
	for name, value := range twilioSecrets {
		writeFile(b, secrets, name, value)
	}
	l.startNodes()
	l.connect()
	l.day.producer = l.producer
	l.day.openTasks(l.run)
	l.day.sendRounds(1)
	return l
}

func (l *textLedger) measureTurn(run func()) {
	pid := l.nodes[0].Process.Pid
	began, cpuBefore := time.Now(), readCPUSeconds(l, pid)
	run()
	l.seconds, l.cpuSeconds = append(l.seconds, time.Since(began).Seconds()), append(l.cpuSeconds, readCPUSeconds(l, pid)-cpuBefore)
}

// BenchmarkManyTasks compares the CPU time of a send for one backlog in 100 and in 10,000 child tasks. Both
// ledgers send at the same time. Run it like [BenchmarkBacklog]. EFFECTD_BENCH_EFFECTS is the size of
// each backlog (default 20000).
//
// The last ratio was 1.94.
func BenchmarkManyTasks(b *testing.B) {
	tiertest.System(b)
	size := must(strconv.Atoi(cmp.Or(benchSetting("EFFECTS"), "20000")))(b)
	backlogs := []*backlog{admitInTasks(b, size, 100), admitInTasks(b, size, 10_000)}
	var cpu [2]float64
	for i, k := range backlogs {
		cpu[i] = -readCPUSeconds(b, k.nodes[0].Process.Pid)
		k.mail.start()
	}
	for i, k := range backlogs {
		k.awaitEmpty("sent", func() { time.Sleep(100 * time.Millisecond) })
		cpu[i] += readCPUSeconds(b, k.nodes[0].Process.Pid)
		k.mail.wantEachOnce(size)
	}
	backlogs[0].report("few-cpu-ms/send", cpu[0]*1000/float64(size))
	backlogs[0].report("cpu-ratio", cpu[1]/cpu[0])
}

// admitInTasks admits a backlog while its service is down. The tasks take turns.
func admitInTasks(b *testing.B, size, tasks int) *backlog {
	k := newBacklog(b, size, "")
	k.taskOf = func(number int) events.TaskID { return events.TaskID(fmt.Sprint("customer-", number%tasks)) }
	var group errgroup.Group
	group.SetLimit(requestsInFlight)
	for i := range tasks {
		group.Go(func() error {
			_, err := k.producer.TaskOpen(b.Context(), wire.TaskOpenRequest{TaskID: k.taskOf(i), Parent: "mail", Holders: []events.Actor{"main/producer"},
				Budgets: events.Amounts{"usd_cents": int64(size), "effects": int64(size)}, ExpiresInMS: (12 * time.Hour).Milliseconds()})
			return err
		})
	}
	check(b, group.Wait())
	k.observe(fmt.Sprint("admit-in-", tasks), func() { k.submitRange("mail", 0, size, wire.WaitAdmitted) })
	return k
}
