package mcpcall

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/dispatcher/prooftest"
)

// TestMain lets the test binary act as a stdio server.
func TestMain(m *testing.M) {
	if journal := os.Getenv("MCP_JOURNAL"); journal != "" {
		serveStdio(journal)
		return
	}
	m.Run()
}

type receivedRequest struct {
	ID     int64  `json:"id"`
	Method string `json:"method"`
	Params struct {
		Name      string `json:"name"`
		Cursor    string `json:"cursor"`
		Arguments struct {
			N int `json:"n"`
		} `json:"arguments"`
	} `json:"params"`
}

// buildResponse returns the fake server's response to a request. For a tool call, the tool's name
// determines which response is returned.
func buildResponse(r receivedRequest) string {
	member := `"result":{"content":[],"n":` + fmt.Sprint(r.Params.Arguments.N) + `}`
	switch {
	case r.Method == "initialize":
		member = `"result":{"protocolVersion":"2025-06-18"}`
	case r.Method == "tools/list" && r.Params.Cursor == "":
		member = `"result":{"tools":[{"name":"first"}],"nextCursor":"2"}`
	case r.Method == "tools/list":
		member = `"result":{"tools":[{"name":"second"}]}`
	case r.Params.Name == "is-error":
		member = `"result":{"isError":true}`
	case r.Params.Name == "rpc-error":
		member = `"error":{"code":-32020,"message":"header mismatch"}`
	case r.Params.Name == "input-required":
		member = `"result":{"resultType":"input_required","requestState":"again"}`
	case r.Params.Name == "task":
		member = `"result":{"task":{"taskId":"1","status":"working"}}`
	case r.Params.Name == "malformed":
		member = `"result":{"isError":"yes"}`
	case r.Params.Name == "huge":
		member = `"result":{"text":"` + strings.Repeat("x", maxMessageBytes) + `"}`
	case r.Params.Name == "environment":
		member = fmt.Sprintf(`"result":{"env":%q}`, strings.Join(os.Environ(), " "))
	}
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,%s}`, r.ID, member)
}

// serveStdio runs a stdio server that records its startup and each received method in the journal
// file.
func serveStdio(journal string) {
	if os.Getenv("MCP_BROKEN") != "" {
		fmt.Fprintln(os.Stderr, "cannot find module")
		os.Exit(3)
	}
	log, _ := os.OpenFile(journal, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	fmt.Fprintln(log, "start")
	fmt.Println("listening on stdio")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var r receivedRequest
		json.Unmarshal(lines.Bytes(), &r)
		fmt.Fprintln(log, r.Method)
		switch {
		case r.Method == "" || r.ID == 0 || r.Params.Name == "hang":
		case r.Params.Name == "exit":
			os.Exit(1)
		default:
			// first send a request with the same ID, which must not be mistaken for the response
			fmt.Printf(`{"jsonrpc":"2.0","id":%d,"method":"roots/list"}`+"\n%s\n", r.ID, buildResponse(r))
		}
	}
}

var errShutdown = errors.New("shutdown")

// A fixture consists of a pool and a fake server. The server logs the requests that it receives to
// a journal file.
type fixture struct {
	*Pool
	t       *testing.T
	server  Server
	journal string
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Pool: &Pool{Now: time.Now, Shutdown: errShutdown}, t: t, journal: filepath.Join(t.TempDir(), "journal")}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	f.server = Server{Command: []string{self}, Env: []string{"MCP_JOURNAL=" + f.journal, "GORACE=atexit_sleep_ms=0"}}
	t.Cleanup(f.Close)
	return f
}

func (f *fixture) useURL(url string) {
	f.server = Server{Post: func(ctx context.Context, call httpcall.Call, opts httpcall.Options) httpcall.Answer {
		call.URL = url
		return httpcall.Do(ctx, call, opts)
	}}
}

// distantDeadline returns a deadline that only a failing test would reach.
func distantDeadline() time.Time { return time.Now().Add(2 * time.Minute) }

func (f *fixture) openSession() *Session {
	f.t.Helper()
	s, err := f.Open(f.t.Context(), f.server, distantDeadline())
	if err != nil {
		f.t.Fatal(err)
	}
	return s
}

func (f *fixture) call(tool string) Answer {
	f.t.Helper()
	s := f.openSession()
	defer s.Close()
	return s.Call(f.t.Context(), Tool{Name: tool}, []byte(`{}`), distantDeadline())
}

func (f *fixture) countJournalLines(line string) int {
	text, _ := os.ReadFile(f.journal)
	return strings.Count(string(text), line+"\n")
}

// stopAndCheckOutcome stops the server, checks that it received the call at most once, and returns
// the outcome.
func (f *fixture) stopAndCheckOutcome(a Answer) string {
	f.t.Helper()
	f.Close()
	calls := f.countJournalLines("tools/call")
	if calls > 1 || calls == 1 && a.Sent == NotSent {
		f.t.Errorf("the server received %d calls: %+v", calls, a)
	}
	switch a.Sent {
	case NotSent:
		return prooftest.NoEffect
	case Answered:
		return prooftest.Answer
	}
	return prooftest.Unknown(a.Reason)
}
