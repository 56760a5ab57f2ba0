package execcall

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/socket/sockettest"
	"github.com/effectd/effectd/events"
)

// When the node kills a program, the kernel does not go on delivering its requests (invariant X10).
func TestUnsentRequestDiesWithTheProgram(t *testing.T) {
	forEachContainmentMode(t, func(t *testing.T, do doFunc) {
		service, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer service.Close()
		link := sockettest.StartLink(t, service.Addr().String())
		link.Lose()
		host, port, _ := net.SplitHostPort(link.Address)
		// The socket belongs to a grandchild in another session.
		call := writeScript(t, fmt.Sprintf(`setsid bash -c 'exec 5<>/dev/tcp/%s/%s; dd if=/dev/zero bs=%d count=1 >&5; sleep 100' & wait`,
			host, port, sockettest.RequestSize))
		ctx, cancel := context.WithCancelCause(t.Context())
		result := make(chan Answer)
		go func() { result <- do(ctx, call, defaultOptions()) }()
		link.WantDiscarded(func() {
			cancel(errStop)
			assertAnswer(t, <-result, Lost, events.ReasonShutdown, "killed")
		})
	})
}

// The program's process group does not outlive a killed node (invariant X6).
func TestChildrenDieWithTheNode(t *testing.T) {
	forEachContainmentMode(t, func(t *testing.T, do doFunc) {
		if file := sockettest.ChildArgument(); file != "" {
			call, opts := writeScript(t, "cat; sleep 100 & echo $! >"+file+".new; mv "+file+".new "+file+"; wait"), defaultOptions()
			opts.Owner = fmt.Sprint("test", os.Getppid())
			do(t.Context(), call, opts)
			return
		}
		defer EndLeft(fmt.Sprint("test", os.Getpid()))
		file := filepath.Join(t.TempDir(), "child")
		kill := sockettest.StartChild(t, file)
		for !fileExists(file) {
			time.Sleep(time.Millisecond)
		}
		kill()
		waitForProcessExit(t, file)
	})
}
