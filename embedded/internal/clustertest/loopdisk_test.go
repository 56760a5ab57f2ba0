package clustertest

import (
	"crypto/sha256"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
)

// A loopDisk is an ext4 image whose journal is committed only when a program syncs.
type loopDisk struct {
	testing.TB
	image, dir string
}

func newLoopDisk(t testing.TB) *loopDisk {
	t.Helper()
	if _, err := exec.LookPath("mkfs.ext4"); err != nil || os.Geteuid() != 0 {
		t.Skip("a power cut needs mkfs.ext4, and root to mount its image")
	}
	d := &loopDisk{TB: t, image: filepath.Join(t.TempDir(), "disk"), dir: t.TempDir()}
	// The image is sparse. A NATS server refuses streams whose limits exceed its free space.
	d.run("truncate", "-s", "8G", d.image)
	d.run("mkfs.ext4", "-q", "-J", "size=16", "-N", "16384", d.image)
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

func (d *loopDisk) mount() { d.run("mount", "-o", "loop,commit=600,noinit_itable", d.image, d.dir) }

// store returns the directory for a server's files.
func (d *loopDisk) store() string { return filepath.Join(d.dir, "store") }

// cutPower loses everything that was not synced, and returns how many files of the store that has
// changed. It fails the test if an unsynced write survives. No process may be using the disk.
func (d *loopDisk) cutPower() (changed int) {
	d.Helper()
	before := d.hashStore()
	unsynced := filepath.Join(d.dir, "unsynced")
	testnode.Must(d, os.WriteFile(unsynced, []byte("text"), 0o600))
	d.run("cp", "--sparse=always", d.image, d.image+".cut") // before unmounting, which syncs
	d.run("umount", d.dir)
	testnode.Must(d, os.Rename(d.image+".cut", d.image))
	d.mount()
	if text, _ := os.ReadFile(unsynced); len(text) > 0 {
		d.Fatal("an unsynced file survived the power cut, want it lost")
	}
	testnode.Must(d, os.RemoveAll(unsynced))
	after := d.hashStore()
	for file, sum := range before {
		changed += testnode.BoolToInt(after[file] != sum)
	}
	return changed
}

func (d *loopDisk) hashStore() map[string][sha256.Size]byte {
	sums := map[string][sha256.Size]byte{}
	testnode.Must(d, filepath.WalkDir(d.store(), func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(file)
		sums[file] = sha256.Sum256(content)
		return err
	}))
	return sums
}
