package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// mountSmallDisk mounts a small file system, ext4 if possible. It skips the test if mounting is not
// permitted.
func mountSmallDisk(t *testing.T, megabytes int64) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	image := dir + ".img"
	err := os.WriteFile(image, nil, 0o600)
	if err == nil {
		err = os.Truncate(image, megabytes<<20)
	}
	if err == nil {
		err = exec.Command("sh", "-c", `mkfs.ext4 -q -F -m 0 "$1" && mount -o loop "$1" "$2"`, "sh", image, dir).Run()
	}
	if err != nil {
		err = syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("mode=700,size=%dm", megabytes))
	}
	if err != nil {
		t.Skip("this test mounts a small disk: ", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fillDisk fills a disk completely, and returns a function that frees the space.
func fillDisk(t testing.TB, dir string) (freeSpace func()) {
	t.Helper()
	name := filepath.Join(dir, "filler")
	f, err := os.Create(name)
	for size := 1 << 20; size > 0; size /= 16 {
		for chunk := make([]byte, size); err == nil; {
			_, err = f.Write(chunk)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		err = nil
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(name); err != nil {
			t.Error(err)
		}
	}
}

// awaitSends waits for more sends than can have been in flight.
func (l *loadGenerator) awaitSends(when string) {
	l.Helper()
	before, _ := l.service.SendStats()
	testnode.Eventually(l, "it works "+when, func() bool { n, _ := l.service.SendStats(); return n > before+2*numProducers })
}

// If a busy node's disk fills up completely, no acknowledged effect is lost and no effect is sent
// twice. Once space has been freed, the node resumes work, whether or not it was restarted in the
// meantime (specification section 18).
func TestNodeRecoversFromFullDisk(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	disk := mountSmallDisk(t, 192)
	l := newLoadGenerator(t, filepath.Join(disk, "data"), 1, "disk_reserve: 1MiB\n")
	for _, kill := range []bool{false, true} {
		p := l.Serve()
		end := l.attach(l.Fixture, p)
		l.awaitSends("at first")
		operator := p.ConnectAsUser(t, l.Fixture, "operator")
		if s, err := operator.Status(t.Context()); err != nil || len(s.Troubles) > 0 {
			t.Fatalf("troubles = %v, %v; want none", s.Troubles, err)
		}
		freeSpace := fillDisk(t, disk)
		testnode.Eventually(t, "the node notices that its disk is full", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			s, err := operator.Status(ctx)
			return err == nil && len(s.Troubles) > 0
		})
		if !kill {
			// The node restarts its NATS server at some point after this, so a new connection could
			// be refused. The producers keep their client, which reconnects.
			freeSpace()
			l.awaitSends("again")
		}
		p.Kill()
		end()
		if kill {
			freeSpace()
		}
	}
	l.finishAndCheck(3) // three faults, because the process that recovered was also killed
}

// The disk is full just when a stream begins a new block. Neither the log nor the feed may get a hole
// (specification section 18). The feed may be rebuilt, because it persists asynchronously.
func TestNodeRecoversFromFullDiskAtNewBlock(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, stream := range []string{wire.LogStream, wire.FeedStream} {
		t.Run(stream, func(t *testing.T) {
			t.Parallel()
			disk := mountSmallDisk(t, 8)
			fillDisk(t, disk)
			l := newLoadGenerator(t, filepath.Join(t.TempDir(), "data"), 1, "")
			p := l.Serve()
			// Only this block is on the full disk. The server removes the link with a rebuilt feed, or
			// as an empty block when it reopens the store.
			block := filepath.Join(filepath.Dir(logStreamDir(l.Fixture)), stream, "msgs", "2.blk")
			if err := os.Symlink(filepath.Join(disk, "block"), block); err != nil {
				t.Fatal(err)
			}
			end := l.attach(l.Fixture, p)
			testnode.Eventually(t, "the link is removed", func() bool {
				_, err := os.Readlink(block)
				return err != nil
			})
			l.awaitSends("again")
			p.Kill()
			end()
			if want := block + ": no space left"; !strings.Contains(p.ErrorOutput.String(), want) {
				t.Errorf("the node's output does not contain %q\n%s", want, p.ErrorOutput)
			}
			l.finishAndCheck(2) // the full disk and the kill
		})
	}
}

// The disk fills up while 100 effects are in flight, and the service then responds to most of them.
// Once space has been freed, every response must be recorded. The node must keep running
// throughout, without interrupting the sends that are still in flight (specification section 18).
func TestResponsesSurviveFullDisk(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const sends, late = 100, 10
	disk, s := mountSmallDisk(t, 400), testnode.NewService(t)
	r := testnode.NewInDir(t, filepath.Join(disk, "data"), s, "concurrency: 32", fmt.Sprint("concurrency: ", sends), "timeout: 60s", "timeout: 10m")
	p := r.Serve()
	operator, producer := p.ConnectAsUser(t, r, "operator"), p.ConnectAsUser(t, r, "producer")
	if _, err := operator.TaskOpen(t.Context(), testnode.NewTaskOpenRequest("shop", 1_000_000)); err != nil {
		t.Fatal(err)
	}
	var n atomic.Int64
	arrived, full, room := make(chan struct{}, sends), make(chan struct{}), make(chan struct{})
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		unblock := full
		if n.Add(1) > sends-late {
			unblock = room
		}
		arrived <- struct{}{}
		select {
		case <-unblock:
			s.RespondOK(w, r)
		case <-r.Context().Done():
		}
	})
	var ids []events.EffectID
	for i := range sends {
		e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(i), 5), Wait: wire.WaitNone})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, e.EffectID)
	}
	for range sends {
		testnode.Receive(t, "every send arrives", arrived)
	}
	freeSpace := fillDisk(t, disk)
	close(full)
	testnode.Eventually(t, "every result is spooled", func() bool { return countSpooledResults(r) == sends-late })
	const wantMessage = "the node will not send effects"
	for _, command := range []string{"doctor", "ledger status"} {
		if out, code := r.RunEffectd(append(strings.Fields(command), "--data", r.Dir)...); code != 1 || !strings.Contains(out, wantMessage+" until at least 32 MiB") {
			t.Errorf("effectd %s does not see the full disk: exit code %d\n%s", command, code, out)
		}
	}
	freeSpace()
	s.SetHandler(nil)
	var after wire.Effect
	testnode.Eventually(t, "the node accepts effects again", func() bool {
		var err error
		if after, err = producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "after", 5), Wait: wire.WaitTerminal}); err != nil {
			t.Log(err)
		}
		return err == nil
	})
	testnode.WantSettled(t, after, events.OutcomeSucceeded)
	close(room)
	for _, id := range ids {
		var e wire.Effect
		// Poll, because the client may have to reconnect first.
		testnode.Eventually(t, "every response is recorded", func() bool {
			var err error
			e, err = operator.Get(t.Context(), wire.GetRequest{EffectID: id})
			return err == nil && e.State.Terminal()
		})
		testnode.WantSettled(t, e, events.OutcomeSucceeded)
	}
	s.CheckSends(t, sends+1)
	testnode.Eventually(t, "the node is healthy again", func() bool {
		now, err := operator.Status(t.Context())
		return err == nil && now.Dispatching && !strings.Contains(strings.Join(now.Troubles, "\n"), wantMessage)
	})
	p.Terminate(t)
}
