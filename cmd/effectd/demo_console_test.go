package main

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/cmd/effectd/internal/demo"
	"github.com/effectd/effectd/events/tiertest"
)

// The console demo prints working links, creates a ledger that passes verification, and cleans up
// after Ctrl-C.
func TestConsoleDemoPrintsWorkingLinksAndCleansUp(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	running := startChildProcess(t, exec.Command(effectdBinaryPath(t), "demo", "--console", "--json"))
	var links demo.Links
	if err := json.Unmarshal([]byte(running.first), &links); err != nil {
		t.Fatal(running.first, err)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		method, url string
		want        []string
	}{
		{http.MethodGet, links.InvitationURL, []string{"Register a passkey", "main/approver"}},
		{http.MethodPost, links.URL, []string{"is failing", "8 unknown", "clearing system", "4 effects await approval", "nearly spent"}},
	} {
		r, err := http.NewRequestWithContext(t.Context(), c.method, c.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Origin", links.ConsoleURL)
		response, err := (&http.Client{Jar: jar}).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		page, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		for _, want := range c.want {
			if !strings.Contains(string(page), want) {
				t.Errorf("%s lacks %q: %v\n%s", c.url, want, err, page)
			}
		}
	}
	runBinary(t, "verify", "--data", links.Data).want(t, 0)
	// Send SIGINT to the whole process group, as a terminal does on Ctrl-C.
	if err := syscall.Kill(-running.cmd.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if code := running.wait(t); code != 0 || exists(links.Data) {
		t.Errorf("exit code %d, data directory left: %t\n%s", code, exists(links.Data), running.errs)
	}
}
