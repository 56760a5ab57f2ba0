package testkit

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestServiceRecordsSendsWhoseResponsesAreLost(t *testing.T) {
	s := StartService(t, func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); string(body) != "7" {
			t.Errorf("the handler read %q, want 7", body)
		}
		panic(http.ErrAbortHandler)
	})
	for _, method := range []string{"POST", "GET", "PUT"} {
		r := must(http.NewRequest(method, s.URL+"/pay", strings.NewReader("7")))
		r.Header.Set("Idempotency-Key", method)
		if _, err := s.Client().Do(r); err == nil {
			t.Errorf("%s has a response, want none", method)
		}
	}
	if got := s.Sends(); len(got) != 2 || got[1].Key != "PUT" || got[1].Body != "7" {
		t.Errorf("sends = %v, want the POST and the PUT", got)
	}
	if byPath, byKey := s.CountPath("/pay"), s.CountKey("PUT"); byPath != 2 || byKey != 1 {
		t.Errorf("%d sends by path and %d by key, want 2 and 1", byPath, byKey)
	}
}

func TestRestartKeepsOnlyTheStore(t *testing.T) {
	for _, dontListen := range []bool{false, true} {
		n := StartNATS(t, &server.Options{DontListen: dontListen, JetStream: true, StoreDir: t.TempDir()})
		js := n.ConnectJetStream(jetstream.WithDefaultTimeout(time.Minute))
		must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "FILE"}))
		must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "MEMORY", Storage: jetstream.MemoryStorage}))
		js.Conn().Close()
		n.Restart()
		if got := must(n.Jsz(nil)).Streams; got != 1 {
			t.Errorf("%d streams after a restart, want 1", got)
		}
	}
}

// Without the overlay, a mutant would be missing from the programs that a test builds.
func TestBuildUsesTheOverlayInGOFLAGS(t *testing.T) {
	tiertest.System(t)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":  "module sample",
		"main.go": `package main; func main() { print("original") }`,
		"mutant":  `package main; func main() { print("mutant") }`,
		"overlay": fmt.Sprintf(`{"Replace": {%q: %q}}`, dir+"/main.go", dir+"/mutant"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -overlay="+dir+"/overlay")
	if got, err := exec.Command(Build(t, dir, dir+"/sample")).CombinedOutput(); string(got) != "mutant" {
		t.Errorf("output = %q (%v), want mutant", got, err)
	}
}
