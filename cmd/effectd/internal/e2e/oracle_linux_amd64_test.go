package e2e

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A plain restore and a finished spare give the same ledger, at every stage of a ledger's life. One
// spare follows that life from its beginning.
func TestEveryRestoreGivesTheSameLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	seed := tiertest.Seed(t)
	forEachBackup(t, testkit.Effectd(t), func(s *agingSite) {
		o := newRestoreOracle(s, seed)
		o.workAndCrash()
		o.compareRestores("an archive")
		o.withoutArchive(func() { o.compareRestores("a lost archive") })

		o.finishInto("second")
		o.confirm("--take-backup")
		o.loseDiskDuringCopy()
		o.workAndCrash()
		o.compareRestores("an earlier gap")

		o.replaceRunningOriginal("third")
		o.replaceRunningOriginal("fourth")
		o.keepFork("third")
		o.workAndCrash()
		o.compareRestores("a fork")
	})
}

// A restoreOracle is an aging ledger with a spare, and the test's record of what a restore must bring back.
type restoreOracle struct {
	*agingLedger
	random    *mathrand.Rand
	targets   int // counts the comparisons, which take turns at the targets
	hasForked bool

	live, shredded, lost []agingStep
	preparedKeys         string // the idempotency keys of payments that are sent during the gap

	facts      ledgerFacts // of the current drill
	drillBegan time.Time
}

const queuedPayments = 2

// The directories of the spares.
const (
	hourlySpare   = "hourly"
	staleSpare    = "stale"    // last ran before any shred, rotation or gap
	divergedSpare = "diverged" // has followed the other side of a fork
)

const oraclePayContract = `
name: pay
version: 1
input: {type: object, required: [to], additionalProperties: false, properties: {to: {type: string}}}
resource: invoice/${payload.to}
exposes: [to]
payload: protected
unique: {key: "invoice/${payload.to}"}
expires: 1d
adapter: {kind: http, method: POST, url: URL/payments}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
`

// newRestoreOracle ages a ledger, and leaves its node stopped. The operation "pay" stays paused, so
// that its requests wait in the queue.
func newRestoreOracle(s *agingSite, seed uint64) *restoreOracle {
	s.payloadBytes, s.limitSettings, s.settings = "8MiB", "log_bytes: 256MiB", singleReplicaConfig
	s.env = append(s.env, "SSL_CERT_FILE="+s.path("tls/ca.pem")) // for an external server
	s.write(agingRules+"/operations/pay.yaml", strings.ReplaceAll(oraclePayContract, "URL", s.service.URL))
	o := &restoreOracle{agingLedger: newAgingLedger(s), random: mathrand.New(mathrand.NewPCG(seed, 0))}
	if s.storeURL != "" {
		o.targets = 2
	}
	s.check(os.CopyFS(s.path("user-keys"), os.DirFS(s.path("ledger/keys"))))
	for range tiertest.Pick(0, 2, agingVisits) {
		o.age(1, 1)
		o.killUntilDone(o.spareArgs(hourlySpare)...).want(s.T, 0)
	}
	for _, f := range o.faults {
		s.Error(f)
	}
	o.pass(2 * time.Hour)
	o.copySpare(hourlySpare, staleSpare)
	o.readDuringUpkeep()

	o.serve(time.Hour)
	for _, verb := range []string{"submit", "submit", "prepare", "prepare"} {
		name := rand.Text()
		args := []string{verb, "--json", "-t", "default", "-o", "pay", "--as", "producer", "--run-id", "pay", "--step", name, `{"to":"` + name + `"}`}
		if verb == "submit" {
			o.must(append(args, "--wait", "terminal")...)
			o.steps = append(o.steps, agingStep{kind: "pay", name: name})
		} else {
			o.preparedKeys += string(decodeJSON[wire.Effect](s.T, o.must(args...)).IdempotencyKey) + "\n"
		}
	}
	o.must("pause", "-o", "pay", "--reason", "audit")
	stopNode(s.T, o.node)
	return o
}

// perform performs n new steps on the running node.
func (o *restoreOracle) perform(n int) []agingStep {
	producers := o.connect()
	defer producers.close()
	steps := producers.perform(newAgingRound()[:n])
	o.steps = append(o.steps, steps...)
	return steps
}

// workAndCrash rotates keys and shreds a payload both before and after the spare's last run. It then
// performs steps that the backup lacks, and kills the node.
func (o *restoreOracle) workAndCrash() {
	o.serve(time.Hour)
	steps := o.perform(9)
	changeKeysAndShred := func(x agingStep) {
		o.must("keys", "rotate", "heads")
		o.must("keys", "rotate", "payloads")
		o.must("payload", "shred", "--run-id", x.kind, "--step", x.name)
		o.shredded = append(o.shredded, x)
		o.live = append(o.live, o.perform(3)...)
		o.awaitBackupAndArchive()
	}
	changeKeysAndShred(steps[0])
	o.runSpare(hourlySpare)
	changeKeysAndShred(steps[3])
	o.live = slices.Concat(o.live, steps[1:3], steps[4:], o.perform(3))
	o.queuePayments()
	stopNode(o.T, o.node)

	// A directory keeps the shredded payloads until it is pruned, so only the log keeps them erased.
	if o.storeURL == "" {
		o.check(os.Chtimes(filepath.Join(o.backup, ".pruned"), o.now(), o.now()))
	}
	o.serveWithoutBackups()
	o.lost = append(o.lost, o.perform(6)...)
	o.node.signalAndWait(o.T, syscall.SIGKILL)
}

func (o *restoreOracle) awaitBackupAndArchive() {
	if !o.hasForked { // or the other side's segments can stop the archiver
		o.must("archive", "run", "--keep", "0s")
	}
	seq := o.status().Seq
	eventually(o.T, "the backup has the whole log", func() bool {
		return slices.ContainsFunc(o.status().Marks, func(m wire.MarkStatus) bool { return m.Name == "backup" && m.Seq >= seq })
	})
}

func (o *restoreOracle) serveWithBackupEvery(interval time.Duration) {
	defer func(before time.Duration) { o.backupEvery = before }(o.backupEvery)
	o.backupEvery = interval
	o.serve(time.Hour)
}

// serveWithoutBackups starts a node that leaves its backup as it is. No entry may be due for archiving,
// because the archiver first updates the backup.
func (o *restoreOracle) serveWithoutBackups() {
	defer func(before time.Duration) { o.archiveKeep = before }(o.archiveKeep)
	o.archiveKeep = 3650 * oneDay
	o.serveWithBackupEvery(oneDay)
}

func (o *restoreOracle) queuePayments() {
	producer, err := client.Open(o.Context(), client.Config{Data: o.path(o.data), User: "producer", TLS: o.clientTLS()})
	o.check(err)
	defer producer.Close()
	for range queuedPayments {
		name := rand.Text()
		_, err := producer.Queue(o.Context(), wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "default", Operation: "pay",
			Payload: events.Raw(`{"to":"` + name + `"}`), SealedContext: wire.SealedContext{RunID: new(events.RunID("pay")), CausalID: new(events.CausalID(name))}}})
		o.check(err)
	}
}

// storePath returns the directory that has the files or the objects of a backup or an archive.
func (o *restoreOracle) storePath(location string) string {
	if below, isObjects := strings.CutPrefix(location, "s3://"); isObjects {
		return o.path("minio/" + below)
	}
	return location
}

func (o *restoreOracle) withoutArchive(do func()) {
	o.check(os.Rename(o.storePath(o.archive), o.path("lost-archive")))
	do()
	o.check(os.Rename(o.path("lost-archive"), o.storePath(o.archive)))
}

func (o *restoreOracle) spareArgs(data string) []string {
	return []string{"recover", "--from", o.backup, "--data", data, "--spare", "--json"}
}

// runSpare brings a spare up to date, and returns its last entry. The run must not start again from entry 1.
func (o *restoreOracle) runSpare(data string) uint64 {
	o.Helper()
	run := decodeJSON[struct {
		Seq        uint64 `json:"seq"`
		NewEntries uint64 `json:"new_entries"`
	}](o.T, o.must(o.spareArgs(data)...))
	if run.NewEntries >= run.Seq {
		o.Errorf("the spare audited %d of %d entries, want only the new ones", run.NewEntries, run.Seq)
	}
	return run.Seq
}

func (o *restoreOracle) copySpare(from, to string) {
	o.check(os.Rename(copyDirWithCp(o.T, o.path(from)), o.path(to)))
}

// finishInto restores the ledger from a copy of the spare, and continues in that directory.
func (o *restoreOracle) finishInto(data string) {
	o.copySpare(hourlySpare, data)
	o.data = data
	o.must("recover", "--from", o.backup, "--accept-loss").wantStderr(o.T, spareIsUsed)
	o.supplyUserKeys()
}

// replaceRunningOriginal lets a finished spare take the backup from a node that is still running.
// That node must detect the takeover and stop.
func (o *restoreOracle) replaceRunningOriginal(data string) {
	original, api := o.data, o.api
	o.serveWithoutBackups()
	o.lost = append(o.lost, o.perform(3)...)
	node := o.node

	o.finishInto(data)
	o.api = fmt.Sprint("127.0.0.1:", porttest.Free(o.T))
	o.confirm("--take-backup")
	o.serve(time.Hour)
	o.perform(3)
	if cause := o.awaitDistrust(original); cause != wire.CauseFork {
		o.Errorf("the original stopped with the cause %q, want %q", cause, wire.CauseFork)
	}
	stopNode(o.T, o.node)
	o.data, o.api = original, api
	o.run("submit", "-t", "default", "-o", "mail", "--as", "producer", "--run-id", "late", "--step", "late", `{"to":"late","text":""}`).
		wantStderr(o.T, "ledger_untrusted")
	stopNode(o.T, node)
	o.data = data
	o.wantSentOnce(o.steps)
}

func (o *restoreOracle) awaitDistrust(data string) (cause wire.Cause) {
	eventually(o.T, "the original has stopped writing", func() bool {
		node, _ := nodefile.Read(o.path(data))
		cause = node.Cause
		return cause != ""
	})
	return cause
}

// keepFork gives the backup back to the original, after a copy of the spare has followed the other side.
func (o *restoreOracle) keepFork(original string) {
	o.hasForked = true
	o.copySpare(hourlySpare, divergedSpare)
	o.runSpare(divergedSpare)
	o.data = original
	o.must("recover", "--fork", "keep", "--config", agingRules)
	o.confirm()
	o.serve(time.Hour)
	o.perform(3)
	stopNode(o.T, o.node)

	before := readFilesBelow(o.T, o.path(divergedSpare))
	o.run(o.spareArgs(divergedSpare)...).want(o.T, 1)
	if after := readFilesBelow(o.T, o.path(divergedSpare)); !cmp.Equal(before, after) {
		o.Error("a run changed a spare that the backup does not continue")
	}
}
