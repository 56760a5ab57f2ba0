//go:build system || soak

package servicetest

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkBacklog admits a mailing while its service is unreachable, kills the node, and then lets
// it send the mailing to nginx. It prints each figure as soon as it is known. Run it with
// `-tags system -benchtime 1x -timeout 0`. These variables, prefixed with EFFECTD_BENCH_, change it:
//
//	EFFECTS   the sizes of the backlog, separated by commas (default 20000)
//	END       how the backlog ends: drain (default), cancel or expire
//	EXPIRES   with expire, when all effects expire, counted from the first admission
//	          (default 1m, plus 1.5ms for each effect)
//	SKIP      phases to omit, separated by commas: other, status, restart, end, past, verify
//	STANDBY   if set, a leader and a standby use an external NATS server
//	SETTINGS  a text that replaces effectd.yaml
//	CONTRACT  further lines for the mailing's operation file
//	PROGRAM   an effectd binary to measure, in place of a new build
//	DIR       a directory in which each size keeps its data and the nodes' logs
//
// On 2 Xeon cores at 2 GHz, version 0.9.0 admitted 100,000 effects at 1,991 a second and sent them at 1,026,
// within 232 MiB. Another operation kept its rate. `attention` took 0.1 s, and the first answer after a kill 1.1
// s. For a million effects, version 0.7.0 had 1,147 and 571 a second, 222 MiB, 0.90 of the other rate, 0.5 s and 4
// s. With END=expire, 45,000 effects expired at 1,550 a second, and delayed other effects by at most 276 ms.
func BenchmarkBacklog(b *testing.B) {
	tiertest.System(b)
	for _, size := range strings.Split(cmp.Or(benchSetting("EFFECTS"), "20000"), ",") {
		b.Run(size, func(b *testing.B) { newBacklog(b, must(strconv.Atoi(size))(b), benchSetting("CONTRACT")).measure() })
	}
}

func benchSetting(name string) string { return os.Getenv("EFFECTD_BENCH_" + name) }

const (
	requestsInFlight = 64
	// requestTimeout is long, so that a stall becomes a figure and not a failure.
	requestTimeout = 10 * time.Minute
)

// A backlog is a mailing on a measured ledger. The operation, the task and the run of the mailing
// are all named "mail", and those of the other work "other".
type backlog struct {
	*measuredLedger
	size        int
	ending      string
	opened      time.Time // when the tasks were opened
	expiry      time.Time // of every effect; zero unless the ending is "expire"
	mail        *mailService
	other       *mailService
	otherCount  int
	recipientOf func(number int) string
	subjectOf   func(number int) string        // if nil, all mails have one short subject
	taskOf      func(number int) events.TaskID // if nil, the mails have no child tasks
}

func newBacklog(b *testing.B, size int, moreContract string) *backlog {
	k := &backlog{measuredLedger: newMeasuredLedger(b), size: size, recipientOf: recipient, ending: cmp.Or(benchSetting("END"), "drain")}
	if endings := []string{"drain", "cancel", "expire"}; !slices.Contains(endings, k.ending) {
		b.Fatalf("EFFECTD_BENCH_END = %q, want one of %v", k.ending, endings)
	}
	k.open(moreContract)
	return k
}

// open starts the nodes, and opens the tasks.
func (k *backlog) open(moreContract string) {
	k.mail, k.other = newMailService(k.measuredLedger, "mail", moreContract), newMailService(k.measuredLedger, "other", "")
	k.other.start()
	k.startNodes()
	k.connect()
	for _, task := range []string{"mail", "other"} {
		k.run("task", "open", task, "--holder", "main/producer", "--budget", "usd_cents=1000000000", "--budget", "effects=1000000000")
	}
	k.opened = time.Now()
}

func (k *backlog) measure() {
	skipped := strings.FieldsFunc(benchSetting("SKIP"), func(r rune) bool { return r == ',' })
	for _, name := range skipped {
		if phases := []string{"other", "status", "restart", "end", "past", "verify"}; !slices.Contains(phases, name) {
			k.Fatalf("EFFECTD_BENCH_SKIP has %q, want only %v", name, phases)
		}
	}
	optional := func(name string, phase func()) {
		if !slices.Contains(skipped, name) {
			phase()
		}
	}
	var rateAlone float64
	optional("other", func() {
		k.sendOther(500) // warms the node up
		rateAlone = k.measureOther("other-alone")
	})
	k.measureAdmission()
	optional("other", func() { k.report("other-ratio", k.measureOther("other-beside")/rateAlone) })
	optional("status", k.measureStatus)
	optional("restart", k.measureRestart)
	wantSent := 0
	optional("end", func() {
		if k.ending != "drain" {
			k.measureEnding()
			k.mail.start() // so that a late send would be seen
			return
		}
		k.measureDrain()
		wantSent = k.size
	})
	optional("past", k.measurePast)
	optional("verify", func() { k.measureCommand("verify", "verify") })
	k.reportPeaks()
	k.mail.wantEachOnce(wantSent)
	k.other.wantEachOnce(k.otherCount)
}

// submit requests the effect with the given number.
func (k *backlog) submit(ctx context.Context, name string, number int, wait string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	to, subject := k.recipientOf(number), "Your statement is ready"
	if k.subjectOf != nil {
		subject = k.subjectOf(number)
	}
	run, step := events.RunID(name), events.CausalID(recipient(number))
	r := wire.PrepareRequest{TaskID: events.TaskID(name), Operation: events.OperationName(name),
		Payload:       events.Raw(`{"subject":"` + subject + `","to":"` + to + `"}`),
		SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}
	if name == "mail" && k.taskOf != nil {
		r.TaskID = k.taskOf(number)
	}
	if name == "mail" && !k.expiry.IsZero() {
		r.ExpiresAt = k.expiry.UTC().Format(time.RFC3339)
	}
	e, err := k.producer.Submit(ctx, wire.SubmitRequest{PrepareRequest: r, Wait: wait, TimeoutMS: requestTimeout.Milliseconds()})
	switch {
	case err != nil:
		return fmt.Errorf("effect %d of %s: %w", number, name, err)
	case wait == wire.WaitAdmitted && e.State != wire.StateAdmitted:
		return fmt.Errorf("effect %d of %s is %s, want it admitted", number, name, e.State)
	case wait == wire.WaitTerminal && e.Outcome != events.OutcomeSucceeded:
		return fmt.Errorf("effect %d of %s is %s with outcome %q, want success", number, name, e.State, e.Outcome)
	}
	return nil
}

// recipient scatters the numbers, so that the steps do not arrive in the order of their names.
func recipient(number int) string { return fmt.Sprintf("%08x", bits.Reverse32(uint32(number))) }

// submitRange requests the effects from `first` up to but excluding `end`.
func (k *backlog) submitRange(name string, first, end int, wait string) {
	group, ctx := errgroup.WithContext(k.Context())
	var taken atomic.Int64
	for range requestsInFlight {
		group.Go(func() error {
			for {
				number := first + int(taken.Add(1)) - 1
				if number >= end {
					return nil
				}
				if err := k.submit(ctx, name, number, wait); err != nil {
					return err
				}
			}
		})
	}
	check(k, group.Wait())
}

func (k *backlog) sendOther(count int) {
	k.submitRange("other", k.otherCount, k.otherCount+count, wire.WaitTerminal)
	k.otherCount += count
}

// timeOther sends one effect of the other operation, and returns its latency.
func (k *backlog) timeOther() time.Duration {
	began := time.Now()
	check(k, k.submit(k.Context(), "other", k.otherCount, wire.WaitTerminal))
	k.otherCount++
	return time.Since(began)
}

func (k *backlog) reportLatencies(phase string, latencies []time.Duration) {
	slices.Sort(latencies)
	for _, percentile := range []int{50, 99, 100} {
		k.report(fmt.Sprintf("%s-p%d-ms", phase, percentile), latencies[(len(latencies)-1)*percentile/100].Seconds()*1000)
	}
}

// measureOther returns the rate of the other operation. The number of its effects is proportional to
// the backlog, so that the logs of two large runs have the ratio of their sizes.
func (k *backlog) measureOther(phase string) (rate float64) {
	count := max(1000, k.size/50)
	k.observe(phase, func() {
		began := time.Now()
		k.sendOther(count)
		rate = float64(count) / time.Since(began).Seconds()
		k.report(phase+"/s", rate)
		latencies := make([]time.Duration, 100)
		for i := range latencies {
			latencies[i] = k.timeOther()
		}
		k.reportLatencies(phase, latencies)
	})
	return rate
}

func (k *backlog) measureAdmission() {
	if k.ending == "expire" {
		lifetime := time.Minute + time.Duration(k.size)*1500*time.Microsecond
		k.expiry = time.Now().Add(must(time.ParseDuration(cmp.Or(benchSetting("EXPIRES"), lifetime.String())))(k)).Truncate(time.Second)
	}
	before := k.diskUsage()
	k.observe("admit", func() {
		began := time.Now()
		p := k.newProgress("admitted")
		for tenth := range 10 {
			end := k.size * (tenth + 1) / 10
			k.submitRange("mail", p.done, end, wire.WaitAdmitted)
			p.advance(end)
		}
		k.report("admit/s", float64(k.size)/time.Since(began).Seconds())
	})
	k.reportDiskGrowth("waiting", before, k.size)
}

// A progress prints the rate of a long phase after each tenth of the backlog.
type progress struct {
	k     *backlog
	verb  string
	done  int
	since time.Time
}

func (k *backlog) newProgress(verb string) *progress {
	return &progress{k: k, verb: verb, since: time.Now()}
}

func (p *progress) advance(done int) {
	if done*10/p.k.size == p.done*10/p.k.size {
		return
	}
	p.k.print(fmt.Sprintf("  %d %s, lately %.0f/s, leader at %.0f MiB", done, p.verb,
		float64(done-p.done)/time.Since(p.since).Seconds(), readMemoryMiB(p.k.nodes[0].Process.Pid, "VmRSS")))
	p.done, p.since = done, time.Now()
}

func (k *backlog) measureStatus() {
	k.measureCommand("status", "ledger", "status")
	k.measureCommand("attention", "attention")
}

// measureRestart kills every node. An external server keeps running.
func (k *backlog) measureRestart() {
	k.killNodes()
	if k.externalURL == "" {
		k.report("nats-alone-s", k.timeServerAlone().Seconds())
	}
	k.observe("restart", func() {
		began := time.Now()
		k.startNode(0)
		k.connect()
		waiting := k.countWaiting()
		k.report("first-answer-s", time.Since(began).Seconds())
		k.timeOther()
		k.report("first-send-s", time.Since(began).Seconds())
		if waiting != k.size {
			k.Fatalf("%d effects wait after the restart, want %d", waiting, k.size)
		}
		if k.externalURL != "" {
			k.startNode(1)
		}
	})
}

// countWaiting reads the task's account, which costs the node the same for any backlog.
func (k *backlog) countWaiting() int { return int(k.readAccount().Budgets["effects"].Reserved) }

func (k *backlog) readAccount() wire.Task {
	ctx, cancel := context.WithTimeout(k.Context(), requestTimeout)
	defer cancel()
	return must(k.producer.TaskGet(ctx, wire.TaskGetRequest{TaskID: "mail"}))(k)
}

// awaitEmpty calls `between` until no effect of the mailing is open.
func (k *backlog) awaitEmpty(verb string, between func()) {
	p := k.newProgress(verb)
	for left, changed := k.size, time.Now(); left > 0; {
		between()
		now := k.countWaiting()
		if now != left {
			left, changed = now, time.Now()
		}
		if time.Since(changed) > requestTimeout {
			k.Fatalf("%d effects have stayed open for %s, want none", left, requestTimeout)
		}
		p.advance(k.size - left)
	}
}

// measureDrain counts from the first send, because the node may be waiting to connect again.
func (k *backlog) measureDrain() {
	before := k.diskUsage()
	k.observe("drain", func() {
		k.mail.start()
		eventually(k, "the first send", k.mail.hasRequests)
		began := time.Now()
		k.awaitEmpty("sent", func() { time.Sleep(100 * time.Millisecond) })
		k.report("drain/s", float64(k.size)/time.Since(began).Seconds())
	})
	k.reportDiskGrowth("drain", before, k.size)
	if spent := k.readAccount().Budgets["usd_cents"].Spent; spent != int64(k.size) {
		k.Errorf("the mailing has spent %d cents, want %d", spent, k.size)
	}
}

// measureEnding ends the backlog without sending it, beside one effect of the other operation at a
// time.
func (k *backlog) measureEnding() {
	if k.ending == "expire" && time.Now().After(k.expiry) {
		k.Fatalf("the effects expired %s ago, want a longer EFFECTD_BENCH_EXPIRES", time.Since(k.expiry).Round(time.Second))
	}
	time.Sleep(time.Until(k.expiry))
	k.observe(k.ending, func() {
		began := time.Now()
		var command errgroup.Group // runs beside the other operation, because it could stall the writer
		if k.ending == "cancel" {
			command.Go(func() error {
				ctx, cancel := context.WithTimeout(k.Context(), requestTimeout)
				defer cancel()
				_, err := k.producer.RunCancel(ctx, wire.RunRequest{RunID: "mail"})
				return err
			})
		}
		var latencies []time.Duration
		k.awaitEmpty("ended", func() {
			latencies = append(latencies, k.timeOther())
			time.Sleep(10 * time.Millisecond)
		})
		check(k, command.Wait())
		k.report(k.ending+"/s", float64(k.size)/time.Since(began).Seconds())
		k.reportLatencies(k.ending+"-other", latencies)
	})
}

// measurePast omits a question about a time before the task was opened.
func (k *backlog) measurePast() {
	time.Sleep(time.Until(k.opened.Add(11 * time.Second)))
	hasMinute := time.Since(k.opened) > 61*time.Second
	k.measureCommand("as-of-10s", "task", "get", "mail", "--as-of", "10s")
	if hasMinute {
		k.measureCommand("as-of-1m", "task", "get", "mail", "--as-of", "1m")
	}
}

// With keep_trying, effects stay admitted while the service refuses connections.
const mailContract = `name: %s
version: 1
payload: plain
input:
  type: object
  required: [to, subject]
  properties: {to: {type: string}, subject: {type: string}}
resource: recipient/${payload.to}
exposes: [to]
cost: {usd_cents: "1"}
expires: 24h
keep_trying: true
adapter: {kind: http, method: POST, url: "http://%s/${payload.to}"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed, cost: {usd_cents: "1"}}
%s
`

// A mailService is an nginx that logs the recipient of each request.
type mailService struct {
	testing.TB
	dir, address string
}

// newMailService writes the service's operation file, and does not start nginx.
func newMailService(l *measuredLedger, name, moreContract string) *mailService {
	s := &mailService{TB: l.B, dir: filepath.Join(l.dir, "nginx-"+name), address: reserveAddress(l)}
	check(l, os.Mkdir(s.dir, 0o700))
	writeFile(l, s.dir, "access.log", "")
	writeFile(l, filepath.Join(l.dataDir(0), "operations"), name+".yaml", fmt.Sprintf(mailContract, name, s.address, moreContract))
	return s
}

func (s *mailService) start() {
	startNginx(s, s.dir, s.address, `log_format path $uri;
		server { listen `+s.address+`; access_log access.log path; return 200; }`)
}

func (s *mailService) hasRequests() bool {
	return must(os.Stat(filepath.Join(s.dir, "access.log")))(s).Size() > 0
}

// wantEachOnce checks that nginx has logged one request for each of the first `count` recipients,
// and no other.
func (s *mailService) wantEachOnce(count int) {
	log := must(os.Open(filepath.Join(s.dir, "access.log")))(s)
	defer log.Close()
	requests, total := map[string]int{}, 0
	lines := bufio.NewScanner(log)
	for lines.Scan() {
		requests[lines.Text()]++
		total++
	}
	check(s, lines.Err())
	for number := range count {
		if got := requests["/"+recipient(number)]; got != 1 {
			s.Fatalf("%s has %d requests for %s, want 1", log.Name(), got, recipient(number))
		}
	}
	if total != count {
		s.Fatalf("%s has %d requests, want %d", log.Name(), total, count)
	}
}
