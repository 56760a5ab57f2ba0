package e2e

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A ledgerState is one way to reach a verdict.
type ledgerState struct {
	// causes has the cause of the state, and then the causes that follow each remedy.
	causes []wire.Cause
	// harm changes a stopped ledger, and harmRunning a running one.
	harm, harmRunning func(*harmedLedger)
	verifyCode        int
	hasNoBackup       bool
	isExternal        bool
	hasNoRemedy       bool
	// isVariant leaves a state to the system tier, because another state has the same cause.
	isVariant bool
}

func causes(all ...wire.Cause) []wire.Cause { return all }

var ledgerStates = map[string]ledgerState{
	"healthy":                 {harm: func(*harmedLedger) {}},
	"projection lost":         {isVariant: true, harm: func(l *harmedLedger) { l.remove(l.dir, "projection") }},
	"copied":                  {causes: causes(wire.CauseCopy), harm: func(l *harmedLedger) { l.dir = copyDirWithCp(l.T, l.dir) }},
	"loss accepted":           {causes: causes(wire.CauseGap), isVariant: true, harm: func(l *harmedLedger) { l.before("recover", "--data", l.dir, "--accept-loss") }},
	"older files copied over": {causes: causes(wire.CauseGap), hasNoBackup: true, harm: func(l *harmedLedger) { l.rollBack("nats", "anchor", "projection", "tree") }},
	"store rolled back":       {causes: causes(wire.CauseBehind), verifyCode: 4, isVariant: true, harm: func(l *harmedLedger) { l.rollBack("nats") }},
	"volume rolled back":      {causes: causes(wire.CauseBehind, wire.CauseGap), verifyCode: 4, harm: func(l *harmedLedger) { l.rollBack(".") }},
	"behind only the anchor": {causes: causes(wire.CauseBehind, wire.CauseGap), verifyCode: 4, hasNoBackup: true, isVariant: true, harm: func(l *harmedLedger) {
		l.rollBack("nats", "projection", "tree")
	}},
	"behind only the projection": {causes: causes(wire.CauseBehind, wire.CauseGap), verifyCode: 4, hasNoBackup: true, isVariant: true, harm: func(l *harmedLedger) { l.rollBack("nats", "anchor") }},
	"bit flipped":                {causes: causes(wire.CauseDamaged), verifyCode: 4, harm: func(l *harmedLedger) { flipBit(l.T, logBlockFile(l.T, l.dir), `"settled"`) }},
	"bit flipped, no backup": {causes: causes(wire.CauseDamaged, wire.CauseGap), verifyCode: 4, hasNoBackup: true, isVariant: true, harm: func(l *harmedLedger) {
		flipBit(l.T, logBlockFile(l.T, l.dir), `"prepared"`)
	}},
	"store lost":            {causes: causes(wire.CauseDamaged), verifyCode: 4, isVariant: true, harm: func(l *harmedLedger) { l.remove(l.dir, "nats") }},
	"store lost, no backup": {causes: causes(wire.CauseDamaged), verifyCode: 4, hasNoBackup: true, hasNoRemedy: true, isVariant: true, harm: func(l *harmedLedger) { l.remove(l.dir, "nats") }},
	"anchor lost":           {causes: causes(wire.CauseMarkUnreadable, wire.CauseGap), verifyCode: 4, isVariant: true, harm: func(l *harmedLedger) { l.remove(l.dir, "anchor") }},
	"backup lost":           {causes: causes(wire.CauseMarkUnreadable), harm: func(l *harmedLedger) { l.remove(l.backup) }},
	"backup and projection of a copy lost": {causes: causes(wire.CauseMarkUnreadable, wire.CauseCopy), isVariant: true, harm: func(l *harmedLedger) {
		l.dir = copyDirWithCp(l.T, l.dir)
		l.remove(l.dir, "projection")
		l.remove(l.backup)
	}},
	"archive lost": {causes: causes(wire.CauseMarkUnreadable), isVariant: true, harm: func(l *harmedLedger) {
		archive := filepath.Join(l.TempDir(), "archive")
		appendToFile(l.T, filepath.Join(l.dir, "effectd.yaml"), "archive: {dir: "+archive+"}\n")
		l.before("archive", "enable", "--data", l.dir)
		stopNode(l.T, l.serveBefore())
		l.remove(archive)
	}},
	"backup taken":  {causes: causes(wire.CauseFork, wire.CauseGap), verifyCode: 4, harm: func(l *harmedLedger) { l.fork(func(string) {}) }},
	"spool removed": {causes: causes(wire.CauseRestartNeeded), harmRunning: func(l *harmedLedger) { l.remove(l.dir, "spool") }},
	"newer format":  {causes: causes(wire.CauseNewer), verifyCode: 4, hasNoRemedy: true, harm: func(l *harmedLedger) { appendNewerEntry(l.T, l.dir) }},
	"server lost":   {causes: causes(wire.CauseDamaged), verifyCode: 4, isExternal: true, harm: (*harmedLedger).replaceServer},
	"stream restored": {causes: causes(wire.CauseRestoring), verifyCode: 4, isExternal: true, harm: func(l *harmedLedger) {
		requireNATSCLI(l.T)
		snapshot := filepath.Join(l.TempDir(), "snapshot")
		runNATSCLI(l.T, l.url, l.key, "--inbox-prefix", "_INBOX._.ledger", "backup", "stream", "--no-progress", "EFFECTS", snapshot)
		l.replaceServer()
		runNATSCLI(l.T, l.url, l.key, "--inbox-prefix", "_INBOX._.ledger", "backup", "restore", "stream", "--no-progress", snapshot)
	}},
	"twin": {causes: causes(wire.CauseTwin), isExternal: true, hasNoRemedy: true, harmRunning: (*harmedLedger).openAsTwin},
}

func TestEveryCauseHasAState(t *testing.T) {
	covered := causes(wire.CauseOlder) // another node answers the reports; see TestNewNodeWaitsBesideOlderNode
	for _, s := range ledgerStates {
		covered = append(covered, s.causes...)
	}
	declared := regexp.MustCompile(`Cause = "(\w+)"`).FindAllStringSubmatch(readFile(t, repoDir+"/events/wire/verdict.go"), -1)
	if len(declared) == 0 {
		t.Fatal("found no causes, want those of package wire")
	}
	for _, m := range declared {
		if !slices.Contains(covered, wire.Cause(m[1])) {
			t.Errorf("no row of ledgerStates has the cause %s, want one", m[1])
		}
		for _, page := range []string{"operations/recovery.md", "specification/storage.md"} {
			if !strings.Contains(readFile(t, repoDir+"/docs/"+page), "| `"+m[1]+"` |") {
				t.Errorf("%s has no row for the cause %s, want one", page, m[1])
			}
		}
	}
}

// In every state, all reports agree, and the printed remedies lead to a ledger that pays, although
// the operator never stops the node.
func TestEveryStateHasOneVerdictAndAWayOut(t *testing.T) {
	t.Parallel()
	checkLedgerStates(t, "")
}

func TestStatesThatTheLastReleaseLeft(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	checkLedgerStates(t, release10.build(t))
}

func checkLedgerStates(t *testing.T, program string) {
	for name, s := range ledgerStates {
		if program != "" && s.harm == nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			if s.isVariant {
				tiertest.System(t)
			}
			l := newHarmedLedger(t, s, program)
			l.startIn(s)
			for i, cause := range s.causes {
				if i > 0 {
					s.verifyCode = 0
				}
				v := l.wantAgreement(cause, s.verifyCode)
				if name == "volume rolled back" && i == 0 {
					for _, view := range [][]string{{"list"}, {"attention"}, {"history", "--changes"}} {
						effectd(t, append(view, "--data", l.dir)...).wantStderr(t, "does not trust its log")
					}
				}
				if (v.Remedy == "") != s.hasNoRemedy {
					t.Fatalf("remedy = %q, want a remedy: %v", v.Remedy, !s.hasNoRemedy)
				}
				if s.hasNoRemedy {
					return
				}
				l.runPrinted(v.Remedy)
			}
			l.wantPayments(s)
		})
	}
}

// The remedies that doctor prints for a stopped node suffice too.
func TestRemediesWorkOnAStoppedNode(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for name, s := range ledgerStates {
		if s.harm == nil || s.hasNoRemedy {
			continue
		}
		t.Run(name, func(t *testing.T) {
			l := newHarmedLedger(t, s, "")
			s.harm(l)
			for _, cause := range s.causes {
				v := l.askDoctor()
				if v.Cause != cause {
					t.Fatalf("doctor's verdict = %+v, want the cause %s", v, cause)
				}
				l.runPrinted(v.Remedy)
			}
			serve(t, l.dir, l.serverFlags()...)
			l.wantPayments(s)
		})
	}
}

// Two nodes that keep running on an empty server are restored by their own remedies.
func TestClusterIsRecoveredBesideItsNodes(t *testing.T) {
	s := ledgerStates["server lost"]
	l := newHarmedLedger(t, s, "")
	other := filepath.Join(t.TempDir(), "other")
	l.before(append([]string{"join", "--data", other}, l.serverFlags()...)...)
	appendToFile(t, filepath.Join(other, "effectd.yaml"), longFailoverTimeoutConfig)
	l.must(os.CopyFS(filepath.Join(other, "secrets"), os.DirFS(filepath.Join(l.dir, "secrets"))))
	l.must(os.Chmod(filepath.Join(other, "secrets", payments.Token), 0o600))
	stopNode(t, serve(t, other, l.serverFlags()...))
	node := l.serveBefore()
	submitPayment(t, l.dir, "paid")
	l.stopAfterBackup(node)
	l.startIn(s)
	serve(t, other, l.serverFlags()...)
	l.runPrinted(awaitCause(t, l.dir, wire.CauseDamaged).Remedy)
	awaitCause(t, l.dir, wire.CauseRestoring)
	l.runPrinted(awaitCause(t, other, wire.CauseRestoring).Remedy)
	awaitCause(t, other, "")
	awaitCause(t, l.dir, "")
	awaitLeader(t, "--data", l.dir)
	l.wantPayments(s)
}

// A node gives up its directory only while it is not writing, and gets it back after a failure.
func TestRecoverBesideANode(t *testing.T) {
	tiertest.System(t)
	l := newHarmedLedger(t, ledgerState{hasNoBackup: true}, "")
	old := filepath.Join(t.TempDir(), "old.jsonl")
	l.before("export", "--data", l.dir, "--out", old)
	node := serve(t, l.dir)
	effectd(t, "recover", "--data", l.dir, "--accept-loss").want(t, 1).wantStderr(t, "not waiting for a repair")
	effectd(t, "ledger", "restart", "--data", l.dir).want(t, 1).wantStderr(t, "not waiting for a repair")
	submitPayment(t, l.dir, "next")
	stopNode(t, node)
	effectd(t, "ledger", "restart", "--data", l.dir).want(t, 4).wantStderr(t, "effectd serve")
	l.rollBack("nats")
	serve(t, l.dir)
	effectd(t, "recover", "--data", l.dir, "--export", old).want(t, 4).wantStderr(t, "nothing was changed")
	effectd(t, "ledger", "restart", "--data", l.dir).want(t, 0).wantStdout(t, "behind")
	r := decodeJSON[offline.Recovered](t, effectd(t, "recover", "--json", "--data", l.dir, "--accept-loss").want(t, 0))
	l.wantSame("recover", r.Verdict, l.wantAgreement(wire.CauseGap, 0))
}

func TestRestartSurvivesTheLossOfAFreelyChosenPort(t *testing.T) {
	tiertest.System(t)
	s := ledgerStates["store rolled back"]
	l := newHarmedLedger(t, s, "")
	l.startIn(s)
	address := strings.TrimPrefix(awaitCause(t, l.dir, wire.CauseBehind).NATSURL, "nats://")
	request, err := os.Open(filepath.Join(l.dir, "ledger.json")) // a command requests the directory with this lock
	l.must(err)
	defer request.Close()
	l.must(syscall.Flock(int(request.Fd()), syscall.LOCK_SH))
	var rival net.Listener
	eventually(t, "the node has released its port", func() bool {
		rival, err = net.Listen("tcp", address)
		return err == nil
	})
	defer rival.Close()
	l.must(syscall.Flock(int(request.Fd()), syscall.LOCK_UN))
	eventually(t, "the node listens on another port", func() bool {
		node, err := nodefile.Read(l.dir)
		return err == nil && !strings.HasSuffix(node.NATSURL, address)
	})
}

// A gap that one node has confirmed needs no confirmation on the node that accepted the loss, and that
// node does not load files that nobody has reviewed.
func TestOneConfirmationHoldsForTheLedger(t *testing.T) {
	s := ledgerState{isExternal: true, hasNoBackup: true}
	l := newHarmedLedger(t, s, "")
	other := filepath.Join(t.TempDir(), "other")
	l.before(append([]string{"recover", "--data", l.dir, "--accept-loss"}, l.serverFlags()...)...)
	l.before(append([]string{"join", "--data", other}, l.serverFlags()...)...)
	appendToFile(t, filepath.Join(l.dir, "policy.cedar"), "\nforbid (principal, action, resource);\n")
	serve(t, l.dir, l.serverFlags()...)
	confirmer := serve(t, other, l.serverFlags()...)
	awaitCause(t, l.dir, wire.CauseGap)
	l.runPrinted(awaitCause(t, other, wire.CauseGap).Remedy)
	awaitCause(t, l.dir, "")
	stopNode(t, confirmer)
	awaitLeader(t, "--data", l.dir)
	l.wantPayments(s)
}

// No command can restart a node whose directory has been replaced, because the lock is another file.
func TestReplacedDirectoryNeedsANewProcess(t *testing.T) {
	tiertest.System(t)
	l := newHarmedLedger(t, ledgerState{hasNoBackup: true}, "")
	older := copyDirWithCp(t, l.dir)
	node := serve(t, l.dir)
	for _, name := range []string{"lock", "spool"} {
		l.remove(l.dir, name)
		l.must(os.Rename(filepath.Join(older, name), filepath.Join(l.dir, name)))
	}
	if got := awaitCause(t, l.dir, wire.CauseRestartNeeded).Remedy; got != "" {
		t.Errorf("remedy = %q, want none", got)
	}
	effectd(t, "doctor", "--data", l.dir).wantStdout(t, "→ stop the effectd serve process")
	stopNode(t, node)
	serve(t, l.dir)
	l.wantPayments(ledgerState{})
}

func TestRiskyRemedyFollowsItsAlternative(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, want := range map[string][]string{
		"backup taken": {"is the real ledger: effectd recover", "--fork retire\n", "from before a restore", "--from BACKUP --accept-loss\n", "if this copy is", "--fork keep\n"},
		"backup lost":  {"continues by itself\n", "only if it is lost", "forget-mark backup"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarmedLedger(t, ledgerStates[name], "")
			ledgerStates[name].harm(l)
			for _, command := range []string{"doctor", "verify"} {
				if got := effectd(t, command, "--data", l.dir).out; !containsInOrder(got, want...) {
					t.Errorf("%s printed\n%s\nwant %q", command, got, want)
				}
			}
		})
	}
}
