package mcpcall

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/dispatcher/socket/sockettest"
)

func TestUnsentCallDiesWithTheProcess(t *testing.T) {
	if address := sockettest.ChildArgument(); address != "" {
		f := newFixture(t)
		f.useURL("http://" + address)
		f.openSession().Call(t.Context(), Tool{Name: "first"}, fmt.Appendf(nil, `{"text":%q}`, strings.Repeat("x", sockettest.RequestSize)), distantDeadline())
		return
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request receivedRequest
		json.UnmarshalRead(r.Body, &request)
		io.WriteString(w, buildResponse(request))
	}))
	t.Cleanup(s.Close)
	link := sockettest.StartLink(t, s.Listener.Addr().String())
	link.Lose()
	link.WantDiscarded(sockettest.StartChild(t, link.Address))
}

// A launcher such as npx runs the server as its child, which could read a call from the pipe long
// after the node has died (invariant P10).
func TestServerBehindALauncherDiesWithTheProcess(t *testing.T) {
	if fifo := sockettest.ChildArgument(); fifo != "" {
		f := newFixture(t)
		// The subshell becomes busy once it has read a line, and reports if it survives.
		f.server.Command = []string{"/bin/sh", "-c", `(read -r line; exec >"$0"; echo busy; sleep 10; echo survived); true`, fifo}
		f.openSession()
		return
	}
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	kill := sockettest.StartChild(t, fifo)
	reports, err := os.Open(fifo)
	if err != nil {
		t.Fatal(err)
	}
	defer reports.Close()
	io.ReadFull(reports, make([]byte, len("busy\n")))
	kill()
	if rest, _ := io.ReadAll(reports); len(rest) > 0 {
		t.Errorf("the server reported %q, want it killed", rest)
	}
}
