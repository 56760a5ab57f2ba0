//go:build system || soak

package servicetest

import (
	"cmp"
	"encoding/base64"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The memory figures of docs/operations/capacity.md, in MiB.
const (
	nodeMemory    = 256 // also of a rebuild and of `join`
	restoreMemory = 320
	verifyMemory  = 704
)

// BenchmarkMemory fails if a node or a command needs more memory than the capacity page states. It
// admits mails with large bodies while their service is unreachable, sends them, and then reads that
// log in every way. Run it with `-tags system -benchtime 1x -timeout 0`. It takes the variables PROGRAM,
// STANDBY and DIR of [BenchmarkBacklog], and these, prefixed with EFFECTD_BENCH_:
//
//	EFFECTS   the number of mails (default 9600)
//	BYTES     the size of each mail's text (default 40000)
//
// With 2,000 mails and STANDBY=1, a standby last peaked at 215 MiB, and `join` at 214 MiB.
func BenchmarkMemory(b *testing.B) {
	tiertest.System(b)
	k := &backlog{measuredLedger: newMeasuredLedger(b), ending: "drain", recipientOf: recipient,
		size: must(strconv.Atoi(cmp.Or(benchSetting("EFFECTS"), "9600")))(b)}
	bytes := must(strconv.Atoi(cmp.Or(benchSetting("BYTES"), "40000")))(b)
	k.subjectOf = func(number int) string { return randomText(number, bytes) }
	backup := filepath.Join(k.dir, "backup")
	k.env = []string{"EFFECTD_ROOT_KEY=" + base64.StdEncoding.EncodeToString(make([]byte, 32))}
	k.writeSettings("backup: " + backup + "\nbackup_every: 1s\n")
	k.open("")

	k.measureAdmission()
	k.measureRestart()
	k.measureDrain()
	k.mail.wantEachOnce(k.size)
	if k.externalURL != "" {
		k.measureJoin()
	} else {
		k.measureReplays(backup)
	}
	k.reportPeaks()
	for _, role := range nodeRoles {
		k.wantMemory(role, k.peaks[role+"-MiB"], nodeMemory)
	}
}

// randomText returns a text that hardly compresses, and that is the same for the same seed.
func randomText(seed, size int) string {
	text, random := make([]byte, size), rand.New(rand.NewPCG(uint64(seed), 0))
	for i := range text {
		text[i] = 'a' + byte(random.IntN(26))
	}
	return string(text)
}

func (k *backlog) wantMemory(what string, gotMiB, mostMiB float64) {
	if gotMiB > mostMiB {
		k.Errorf("peak memory of %s = %.0f MiB, want at most %.0f", what, gotMiB, mostMiB)
	}
}

// measureReplays stops the node, and measures the commands that read its whole log.
func (k *backlog) measureReplays(backup string) {
	k.stopLeader()
	k.report("backup-B/effect", float64(sizeOfFiles(backup))/float64(k.size))
	k.wantMemory("rebuild", k.measureCommand("rebuild", "rebuild"), nodeMemory)
	k.wantMemory("verify", k.measureCommand("verify", "verify"), verifyMemory)
	restored := filepath.Join(k.dir, "restored")
	k.wantMemory("a restore", k.measureCommand("restore", "recover", "--data", restored, "--from", backup, "--accept-loss"), restoreMemory)
	check(k, os.RemoveAll(restored))

	check(k, os.RemoveAll(filepath.Join(k.dataDir(0), "projection")))
	k.observe("catch-up", func() { k.startNode(0) })
}

// stopLeader stops the leader cleanly, so that its backup is complete.
func (k *backlog) stopLeader() {
	check(k, k.nodes[0].Process.Signal(syscall.SIGTERM))
	check(k, k.nodes[0].Wait())
	k.killNodes()
}

// measureJoin replaces the standby by a new one, which has to read the whole log twice.
func (k *backlog) measureJoin() {
	k.killNodes()
	k.startNode(0)
	check(k, os.RemoveAll(k.dataDir(1)))
	k.wantMemory("join", k.measureCommand("join", append([]string{"join"}, k.serverFlags(1)...)...), nodeMemory)
	k.observe("catch-up", func() { k.startNode(1) })
}
