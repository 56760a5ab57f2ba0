package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A loopDisk is an ext4 image whose journal is committed only when a program syncs.
type loopDisk struct {
	*testing.T
	image, dir string
}

func newLoopDisk(t *testing.T) *loopDisk {
	_, err := exec.LookPath("mkfs.ext4")
	skipUnless(t, err == nil && os.Geteuid() == 0, "mkfs.ext4, run as root")
	d := &loopDisk{T: t, image: filepath.Join(t.TempDir(), "disk"), dir: t.TempDir()}
	d.run("truncate", "-s", "1G", d.image)
	d.run("mkfs.ext4", "-q", "-J", "size=16", d.image)
	d.mount()
	t.Cleanup(func() { d.run("umount", d.dir) })
	return d
}

func (d *loopDisk) run(program string, args ...string) {
	d.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		d.Fatalf("%s %v: %v, want success\n%s", program, args, err, out)
	}
}

func (d *loopDisk) mount() { d.run("mount", "-o", "loop,commit=600", d.image, d.dir) }

// cutPower loses everything that was not synced. No process may be using the disk.
func (d *loopDisk) cutPower() {
	d.run("cp", "--sparse=always", d.image, d.image+".cut")
	d.run("umount", d.dir)
	d.run("mv", d.image+".cut", d.image)
	d.mount()
}

// After a power failure the node starts, is trusted, and has every result that it acknowledged. The
// first failures follow `init` and the first start, whose files are the youngest.
func TestPowerCut(t *testing.T) {
	tiertest.Soak(t)
	disk, random := newLoopDisk(t), rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	dir, unsynced := filepath.Join(disk.dir, "ledgers", "data"), filepath.Join(disk.dir, "unsynced")
	runBinary(t, "init", "--example", "--data", dir).want(t, 0)
	writeFileInDir(t, disk.dir, "unsynced", "text")
	disk.cutPower()
	if text, _ := os.ReadFile(unsynced); len(text) > 0 {
		t.Fatal("an unsynced file survived, want a disk that loses it")
	}
	service := setUpChargeService(t, dir)
	for _, name := range []string{"operations/charge.yaml", "operations", "secrets/" + payments.Token, "secrets", "."} {
		if err := atomicfile.Sync(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	acknowledged := map[string]wire.Effect{}
	var keys map[string]string
	for round := range 8 {
		node := serveInChildProcess(t, dir, "--metrics", "127.0.0.1:0")
		if r := parseReadyLine(t, node); !r.Trusted {
			t.Fatalf("round %d: the ledger is not trusted, want it trusted: %s", round, r.Reason)
		}
		for file, want := range keys {
			if got, err := os.ReadFile(file); string(got) != want {
				t.Errorf("round %d: %s has %d bytes (%v), want the %d that it had before", round, file, len(got), err, len(want))
			}
		}
		for causal, want := range acknowledged {
			if got := submitPayment(t, dir, causal); got.EffectID != want.EffectID || got.Outcome != events.OutcomeSucceeded {
				t.Errorf("round %d: %s is %s with outcome %s, want %s and success", round, causal, got.EffectID, got.Outcome, want.EffectID)
			}
		}
		switch round {
		case 0:
		case 1:
			do("operation", "list").want(t, 0).wantStdout(t, "note")
			do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
		default:
			do("keys", "rotate", []string{"heads", "payloads"}[round%2]).want(t, 0)
			do("user", "add", fmt.Sprint("user", round), "--role", "auditor").want(t, 0)
			for i := range 5 {
				causal := fmt.Sprint(round, "-", i)
				acknowledged[causal] = submitPayment(t, dir, causal)
			}
			trySubmitPayment(t, dir, fmt.Sprint(round, "-open")).want(t, 0)
			time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
		}
		keys = readFilesBelow(t, filepath.Join(dir, "keys"))
		node.signalAndWait(t, syscall.SIGKILL)
		disk.cutPower()
	}
	runBinary(t, "verify", "--data", dir).want(t, 0)
	if _, again := service.Charges(); again != 0 {
		t.Errorf("%d requests were sent again, want 0", again)
	}
}
