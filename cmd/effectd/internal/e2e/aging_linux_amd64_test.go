package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	agingVisits   = 10
	agingInterval = 3 * oneDay // between two visits
)

// After a month of work, every stop has been announced in time, nothing else has raised a warning,
// and a restore brings back every live result.
func TestAgedLedgerIsSound(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	forEachBackup(t, testkit.Effectd(t), func(s *agingSite) {
		l := newAgingLedger(s)
		l.age(agingVisits, tiertest.Pick(1, 1, 14))
		l.restore(l.loseDisk())
		for _, f := range l.faults {
			s.Error(f)
		}
	})
}

// The same test finds the known faults of version 0.8.0.
func TestAgingFindsTheFaultsOfRelease8(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	l := newAgingLedger(newAgingSite(t, release8.build(t)))
	l.age(agingVisits, 1)
	l.restore(l.loseDisk())
	found := strings.Join(l.faults, "\n")
	for _, want := range []string{"the token ends", "live results are readable", "mentions a profile"} {
		if !strings.Contains(found, want) {
			t.Errorf("the faults lack %q:\n%s", want, found)
		}
	}
	t.Log(found)
}

func forEachBackup(t *testing.T, program string, test func(*agingSite)) {
	for _, kind := range []string{"directory", "MinIO"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newAgingSite(t, program)
			if kind == "MinIO" {
				s.useMinIO()
			}
			test(s)
		})
	}
}

// An agingLedger is the ledger of an [agingSite], and the test's own record of it.
type agingLedger struct {
	*agingSite
	leases []*lease
	steps  []agingStep
	limits events.Limits // from before the restore
	faults []string
}

// A lease is something that stops the work unless the operator renews it.
type lease struct {
	name    string
	pattern *regexp.Regexp // recognizes its warning and its notification
	// life is such that one visit falls between the warning and the end.
	life, notice time.Duration
	renew        func(life time.Duration)
	end          time.Time
}

func (l *agingLedger) report(format string, args ...any) {
	l.faults = append(l.faults, fmt.Sprintf("day %d: ", time.Duration(l.elapsed.Load())/oneDay)+fmt.Sprintf(format, args...))
}

// newAgingLedger follows once-production.md, and turns archiving on. It leaves the node stopped.
func newAgingLedger(s *agingSite) *agingLedger {
	l := &agingLedger{agingSite: s}
	add := func(name, pattern string, days float64, start, renew func(time.Duration)) *lease {
		life := time.Duration(days * float64(oneDay))
		start(life)
		l.leases = append(l.leases, &lease{name, regexp.MustCompile(pattern), life, life / 10, renew, s.now().Add(life)})
		return l.leases[len(l.leases)-1]
	}
	add("the client certificate", `MAIL_CERT`, 9.5, l.writeClientCertificate, l.writeClientCertificate)
	add("the node's certificate", `(?i)(node's|TLS) certificate`, 26.5, func(life time.Duration) {
		s.writeCertificate("tls/server.pem", "tls/server.key", life)
	}, l.renewServedCertificate).notice = 14 * oneDay

	s.serve(time.Second, "--bootstrap=create")
	add("the token", `(?i)\btoken\b`, 12.5, l.createToken, l.createToken)
	add("the user", `(?i)user (main/)?batch`, 18.5, func(life time.Duration) {
		s.must("user", "add", "--role", "producer", "batch", "--expires", life.String())
		s.write("batch.nk", readFile(s.T, s.path("ledger/keys/batch.nk")))
	}, l.extendUser)
	add("the task", `(?i)task (main/)?default`, 15.5, func(life time.Duration) {
		s.must("task", "open", "default", "--holder", "producer", "--holder", "batch", "--budget", "effects=1000000", "--expires", life.String())
	}, func(life time.Duration) {
		s.must("task", "amend", "default", "--expires", life.String())
	})
	stopNode(s.T, s.node)
	s.must("archive", "enable", "--config", agingRules)
	return l
}

func (l *agingLedger) writeClientCertificate(life time.Duration) {
	l.writeCertificate(agingRules+"/secrets/MAIL_CERT", agingRules+"/secrets/MAIL_KEY", life)
}

func (l *agingLedger) renewServedCertificate(life time.Duration) {
	renewed := l.writeCertificate("tls/server.pem", "tls/server.key", life)
	if !l.await(func() bool { return l.servedCertificate().Equal(renewed) }) {
		l.report("the renewed certificate is not served")
		l.must("policy", "apply")
	}
}

func (l *agingLedger) createToken(life time.Duration) {
	l.write("producer.token", l.must("user", "token", "producer", "--expires", life.String()).out)
}

var userExpiryPattern = regexp.MustCompile(`expires_at: "?\d[^\s",}]*"?`)

func (l *agingLedger) extendUser(life time.Duration) {
	editFile(l.T, l.path(l.data+"/users.yaml"), func(text string) string {
		return userExpiryPattern.ReplaceAllString(text, fmt.Sprintf("expires_at: %q", l.now().Add(life).UTC().Format(time.RFC3339)))
	})
	l.must("policy", "apply")
}

// await reports whether a condition comes true. It gives up early on a release, where some never do.
func (l *agingLedger) await(ok func() bool) bool {
	patience := waitTimeout
	if l.program != testkit.Effectd(l.T) {
		patience = 5 * time.Second
	}
	for deadline := time.Now().Add(patience); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// age runs the node for some rounds of work at each visit. Each round replaces all payloads, queued
// requests and unarchived entries. The operator looks after the ledger during the first round.
func (l *agingLedger) age(visits, rounds int) {
	for range visits {
		l.pass(agingInterval)
		notified := len(l.receiver.Sends())
		l.serve(time.Second)
		for round := range rounds {
			producers := l.connect()
			l.steps = append(l.steps, producers.work()...)
			producers.close()
			if round == 0 {
				l.lookAfter(notified)
			}
			l.awaitTurnover()
		}
		l.wantNoWarning(notified)
		stopNode(l.T, l.node)
	}
	l.wantSentOnce(l.steps)
}

func (l *agingLedger) awaitTurnover() {
	l.must("archive", "run", "--keep", "0s")
	operator, err := client.Open(l.Context(), client.Config{Data: l.path(l.data), User: "operator", TLS: l.clientTLS()})
	l.check(err)
	defer operator.Close()
	eventually(l.T, "the payloads have expired", func() bool {
		usage, err := operator.Usage(l.Context())
		l.check(err)
		return usage.Payloads.Count == 0
	})
}

// lookAfter renews the leases that are due, each after its warning and its notification.
func (l *agingLedger) lookAfter(notified int) {
	for _, x := range l.leases {
		left := x.end.Sub(l.now())
		if left > x.notice {
			continue
		}
		isInStatus := func() bool {
			return slices.ContainsFunc(l.status().Findings, func(f wire.Finding) bool { return l.leaseOf(f.Message) == x })
		}
		isNotified := func() bool {
			return slices.ContainsFunc(l.receiver.Sends()[notified:], func(n testkit.Send) bool { return l.leaseOf(n.Body) == x })
		}
		switch {
		case !l.await(isInStatus):
			l.report("%s ends in %v, and the status has no warning", x.name, left.Round(time.Hour))
		case !l.await(isNotified):
			l.report("%s ends in %v, and nobody was notified", x.name, left.Round(time.Hour))
		}
		if r := l.run("ledger", "status"); r.code != 0 {
			l.report("the warning about %s gives the exit code %d", x.name, r.code)
		}
		x.renew(x.life)
		x.end = l.now().Add(x.life)
		producers := l.connect() // extending a user closes its connections
		l.steps = append(l.steps, producers.perform(newAgingRound()[:3])...)
		producers.close()
		if !l.await(func() bool { return !isInStatus() }) {
			l.report("the warning about %s outlasts the renewal", x.name)
		}
	}
}

// leaseOf returns the lease that a warning or a notification is about, or nil.
func (l *agingLedger) leaseOf(text string) *lease {
	for _, x := range l.leases {
		if x.pattern.MatchString(text) {
			return x
		}
	}
	return nil
}

// wantNoWarning checks that the status is clean, and that every notification was about a lease that
// has been renewed since.
func (l *agingLedger) wantNoWarning(notified int) {
	var findings []wire.Finding
	eventually(l.T, "the node has read the denials since its start", func() bool {
		findings = l.status().Findings
		return !slices.ContainsFunc(findings, func(f wire.Finding) bool { return f.ID == "attention_uncounted" })
	})
	for _, f := range findings {
		l.report("a healthy ledger has the finding %s: %s", f.ID, f.Message)
	}
	for _, n := range l.receiver.Sends()[notified:] {
		if x := l.leaseOf(n.Body); x == nil || x.end.Sub(l.now()) < x.life-oneDay {
			l.report("a healthy ledger sent the notification %s", n.Body)
		}
	}
}

// loseDisk performs a round whose results stay live, and another that the backup may lack. It then
// kills the node, deletes its directory, and returns the first of those rounds.
func (l *agingLedger) loseDisk() (live []agingStep) {
	l.pass(2 * time.Hour)
	l.serve(time.Hour)
	producers := l.connect()
	defer producers.close()
	live = producers.work()
	l.must("archive", "run", "--keep", "0s") // waits for the backup
	l.limits = l.status().Limits
	last := producers.perform(newAgingRound()[:6])
	l.node.signalAndWait(l.T, syscall.SIGKILL)
	l.check(os.RemoveAll(l.path(l.data)))
	l.steps = slices.Concat(l.steps, live, last)
	return live
}

// restore follows the manual's steps after a total loss, and then repeats every request.
func (l *agingLedger) restore(live []agingStep) {
	l.data = "restored"
	l.must("recover", "--from", l.backup, "--accept-loss")
	l.must("user", "rotate", "operator")
	confirm := func(flags ...string) cmdResult {
		return l.must(append([]string{"ledger", "confirm-place"}, flags...)...)
	}
	if shown := confirm("--show"); strings.Contains(shown.out+shown.err, "profile") {
		l.report("confirm-place mentions a profile, which nobody has changed:\n%s%s", shown.out, shown.err)
	}
	confirm("--take-backup", "--rules", "files")
	sent := map[string]string{}
	for _, send := range l.service.Sends() {
		sent[send.Path] += send.Key + "\n"
	}
	confirm("--allow", "mail", "--already-sent", l.write("mails.txt", sent["/mails"]))
	confirm("--allow", "refund", "--already-sent", l.write("refunds.txt", sent["/refunds"]))

	l.serve(time.Hour)
	if got, want := l.status().Limits, l.limits; got != want {
		l.report("the restored limits are %+v, want %+v", got, want)
	}
	producers := l.connect()
	defer producers.close()
	if n := producers.countReadable(live); n != len(live) {
		l.report("%d of %d live results are readable", n, len(live))
		return // new work would wait for room in the payload store
	}
	expired := l.steps[:slices.Index(l.steps, live[0])]
	if n := producers.countReadable(expired); n != 0 {
		l.report("%d expired results are readable again", n)
	}
	producers.requestAll(l.steps[len(expired)+len(live):])
	l.steps = append(l.steps, producers.perform(newAgingRound()[:3])...)
	l.wantSentOnce(l.steps)
	stopNode(l.T, l.node)
	l.must("verify")
}
