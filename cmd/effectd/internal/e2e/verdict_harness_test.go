package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/doctor"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A harmedLedger has made one payment since its directories were copied for a rollback.
type harmedLedger struct {
	*testing.T
	program     string // the binary that has run the ledger so far, or "" for this version
	dir, backup string
	url, key    string // of the external server, if any
	service     *payments.Service
	paid        wire.Effect
	snapshots   map[string]func()
}

func newHarmedLedger(t *testing.T, s ledgerState, program string) *harmedLedger {
	if s.isExternal {
		tiertest.System(t)
		requireNATSServer(t)
	}
	t.Parallel()
	l := &harmedLedger{T: t, program: program, dir: filepath.Join(t.TempDir(), "data"), snapshots: map[string]func(){}}
	if s.isExternal {
		l.runBefore("init", "--data", l.dir, "--nats", "nats://127.0.0.1:1").want(t, 1) // only creates the keys
		writeFileInDir(t, l.dir, "effectd.yaml", singleReplicaConfig)
		l.replaceServer()
		l.before("init", "--data", l.dir, "--nats", l.url)
	} else {
		l.before("init", "--data", l.dir)
	}
	l.service = setUpChargeService(t, l.dir)
	if !s.hasNoBackup {
		l.backup = filepath.Join(t.TempDir(), "backup")
		appendToFile(t, filepath.Join(l.dir, "effectd.yaml"), "\nbackup: "+l.backup+"\nbackup_every: 100ms\n")
	}
	node := l.serveBefore()
	l.before("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", l.dir)
	l.stopAfterBackup(node)
	for _, name := range []string{".", "nats", "anchor", "projection", "tree"} {
		if dir := filepath.Join(l.dir, name); exists(dir) {
			l.snapshots[name] = snapshotDirs(t, []string{dir})[0]
		}
	}
	node = l.serveBefore()
	l.paid = decodeJSON[wire.Effect](t, l.runBefore(paymentArgs(l.dir, "paid")...).want(t, 0))
	l.before("task", "open", "last", "--data", l.dir)
	l.stopAfterBackup(node)
	return l
}

func (l *harmedLedger) stopAfterBackup(node *backgroundCmd) {
	eventually(l.T, "the backup is up to date", func() bool {
		s := l.status()
		return l.backup == "" || slices.ContainsFunc(s.Marks, func(m wire.MarkStatus) bool { return m.Name == "backup" && m.Seq == s.Seq })
	})
	stopNode(l.T, node)
}

func (l *harmedLedger) status() wire.Status {
	return decodeJSON[wire.Status](l.T, effectd(l.T, "ledger", "status", "--json", "--data", l.dir))
}

func (l *harmedLedger) runBefore(args ...string) cmdResult {
	if l.program == "" {
		return effectd(l.T, args...)
	}
	return runChildProgram(l.T, l.program, args...)
}

// before runs a command of l.program, which must succeed.
func (l *harmedLedger) before(args ...string) { l.Helper(); l.runBefore(args...).want(l.T, 0) }

func (l *harmedLedger) serveBefore() *backgroundCmd {
	if l.program == "" {
		return serve(l.T, l.dir, l.serverFlags()...)
	}
	return startChildProcess(l.T, exec.Command(l.program, serveArgs(l.dir, l.serverFlags())...)).wantReady(l.T)
}

func (l *harmedLedger) serverFlags() []string {
	if l.url == "" {
		return nil
	}
	return []string{"--nats", l.url, "--nkey", l.key}
}

func (l *harmedLedger) must(err error) {
	if l.Helper(); err != nil {
		l.Fatal(err)
	}
}

func (l *harmedLedger) remove(path ...string) { l.must(os.RemoveAll(filepath.Join(path...))) }

func (l *harmedLedger) rollBack(dirs ...string) {
	for _, name := range dirs {
		l.snapshots[name]()
	}
}

func (l *harmedLedger) replaceServer() {
	l.url, _ = startExternalServer(l.T, l.dir, l.TempDir())
	l.key = filepath.Join(l.dir, "keys", "ledger.nk")
}

// openAsTwin opens the ledger under the running node's name.
func (l *harmedLedger) openAsTwin() {
	ctx, cancel := context.WithCancel(l.Context())
	defer cancel()
	keys, err := home.LoadServiceKeys(l.key)
	l.must(err)
	conn, err := natsserver.Dial(ctx, l.url, natsserver.Ledger, keys[natsserver.Ledger], slog.New(slog.DiscardHandler))
	l.must(err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(waitTimeout))
	l.must(err)
	log, err := eventlog.Attach(ctx, js, eventlog.Config{AckWait: waitTimeout})
	l.must(err)
	s, began, state := l.status(), time.Now(), aggregate.New()
	for state.Seq() < s.Seq {
		e, err := eventlog.Seen(ctx, log, state.Seq()+1)
		l.must(err)
		state.Apply(&e)
	}
	const incarnation = "01JNB800000000000000000000"
	read := func() ledger.Reading {
		return ledger.Reading{Wall: events.InstantOf(time.Now()), Mono: time.Since(began)}
	}
	twin := ledger.New(ledger.Config{Writer: incarnation, Read: read, Entropy: rand.Reader, Shared: true}, log, state)
	go twin.Run(ctx)
	o, err := twin.Do(ctx, events.SystemActor, aggregate.OpenLedger{LedgerID: s.LedgerID, Writer: incarnation, Node: s.Node, Program: "twin",
		Limits: s.Limits, Fingerprint: s.StoreFingerprint})
	if err != nil || o.Refusal != nil {
		l.Fatalf("open the ledger: %v, %v, want no error", err, o.Refusal)
	}
}

// startIn puts the ledger into a state, with its node running. The verdict of the start must be the
// one that doctor and verify have predicted.
func (l *harmedLedger) startIn(s ledgerState) {
	if s.harmRunning != nil {
		serve(l.T, l.dir, l.serverFlags()...)
		s.harmRunning(l)
		awaitCause(l.T, l.dir, s.causes[0])
		return
	}
	if s.harm(l); l.program != "" { // the earlier release records what it finds
		stopNode(l.T, l.serveBefore())
	}
	predicted := l.askDoctor()
	if !s.isExternal {
		l.wantSame("verify of the stopped node", l.askVerify(s.verifyCode), predicted)
	}
	r := parseReadyLine(l.T, serve(l.T, l.dir, l.serverFlags()...))
	l.wantSame("doctor of the stopped node", predicted, trust.Verdict{Cause: r.Cause, Reason: r.Reason, Remedy: r.Remedy})
}

func awaitCause(t *testing.T, dir string, cause wire.Cause) (node nodefile.Info) {
	t.Helper()
	eventually(t, fmt.Sprintf("the node in %s has the cause %q", dir, cause), func() bool {
		var err error
		node, err = nodefile.Read(dir)
		return err == nil && node.Cause == cause
	})
	return node
}

func (l *harmedLedger) wantSame(who string, got, want trust.Verdict) {
	if l.Helper(); got.Cause != want.Cause || got.Remedy != want.Remedy {
		l.Errorf("%s: verdict = %+v, want %+v", who, got, want)
	}
}

func (l *harmedLedger) askDoctor() trust.Verdict {
	r := effectd(l.T, append([]string{"doctor", "--json", "--data", l.dir}, l.serverFlags()...)...)
	for line := range strings.Lines(r.out) {
		if d := decodeJSON[doctor.Diagnosis](l.T, cmdResult{out: line}); d.Cause != "" && r.code != 0 {
			return trust.Verdict{Cause: d.Cause, Reason: d.Says, Remedy: d.Remedy}
		}
	}
	return trust.Verdict{Reason: r.out}
}

func (l *harmedLedger) askVerify(code int) (v trust.Verdict) {
	l.Helper()
	l.must(json.Unmarshal([]byte(effectd(l.T, "verify", "--json", "--data", l.dir).want(l.T, code).out), &v))
	return v
}

// wantAgreement checks that the running node refuses a payment, and that every report has the same
// verdict, which it returns.
func (l *harmedLedger) wantAgreement(cause wire.Cause, verifyCode int) trust.Verdict {
	// After an upgrade, the projection is rebuilt from the log. If that is lost, no user can connect.
	if node, err := nodefile.Read(l.dir); err == nil && l.program != "" && node.UsersRevision == 0 {
		v := l.askDoctor()
		l.wantSame("doctor", v, trust.Verdict{Cause: cause, Remedy: node.Remedy})
		return v
	}
	s := l.status()
	v := trust.Verdict{Cause: s.Cause, Reason: s.Reason, Remedy: s.Remedy}
	if l.Log(v.Reason); s.Trusted || s.Cause != cause {
		l.Fatalf("status: trusted = %v with %+v, want the cause %s", s.Trusted, v, cause)
	}
	if !slices.ContainsFunc(s.Findings, func(f wire.Finding) bool {
		return f.ID == "not_trusted" && f.Severity == wire.SeverityFault && f.Remedy == v.Remedy
	}) {
		l.Errorf("findings = %+v, want the fault not_trusted with the remedy %q", s.Findings, v.Remedy)
	}
	payment := effectd(l.T, "submit", "--data", l.dir, "-t", "shop", "-o", "charge", "--timeout", "1s", `{"account":"alice","amount":1}`)
	// The log names the twin as the leader, which may have the request until a probe finds it gone.
	if cause == wire.CauseTwin && payment.code == int(cli.ExitUnknown) {
		payment.wantStderr(l.T, "the leader has not replied")
	} else {
		payment.want(l.T, 4)
	}
	l.wantSame("doctor", l.askDoctor(), v)
	l.wantSame("verify", l.askVerify(verifyCode), v)
	browser, console := followSignInLink(l.T, decodeJSON[node.ConsoleLink](l.T, effectd(l.T, "console", "--as", "operator", "--json", "--data", l.dir).want(l.T, 0)).URL)
	reply, err := browser.Get(console + "/")
	l.must(err)
	page, err := io.ReadAll(reply.Body)
	l.must(errors.Join(err, reply.Body.Close()))
	_, readiness := testkit.Scrape(l.T, l.dir, console+"/readyz")
	for path, text := range map[string]string{"/": html.UnescapeString(string(page)), "/readyz": readiness} {
		if !containsInOrder(text, "cause "+string(cause), v.Remedy) {
			l.Errorf("GET %s = %s\nwant %+v", path, text, v)
		}
	}
	return v
}

// runPrinted runs a command as a shell would split it.
func (l *harmedLedger) runPrinted(command string) {
	out, err := exec.Command("sh", "-c", `effectd() { printf '%s\n' "$@"; }; `+command).Output()
	l.must(err)
	effectd(l.T, strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")...).want(l.T, 0)
}

// wantPayments checks that the ledger pays a new request, and does not pay the earlier one again.
func (l *harmedLedger) wantPayments(s ledgerState) {
	if again := submitPayment(l.T, l.dir, "paid"); !s.hasNoBackup && again.EffectID != l.paid.EffectID {
		l.Errorf("the repeated request is effect %s, want %s", again.EffectID, l.paid.EffectID)
	}
	submitPayment(l.T, l.dir, "next")
	wantAliceCharged(l.T, l.service, 2)
	l.wantSame("doctor", l.askDoctor(), trust.Verdict{})
	l.wantSame("verify", l.askVerify(0), trust.Verdict{})
}
