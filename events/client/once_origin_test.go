package client

import (
	"bytes"
	"compress/gzip"
	"context"
	stdjson "encoding/json"
	"encoding/json/v2"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

type (
	// connectError has the shape of connect-go's error, and remoteError that of its version 2.
	connectError struct {
		codedError[connectCode]
		wireErr bool
	}
	remoteError struct {
		codedError[connectCode]
		isRemote bool
	}
	twirpError struct {
		codedError[twirpCode]
		meta map[string]string
	}
)

func (e *remoteError) IsRemote() bool        { return e.isRemote }
func (e *twirpError) Meta(key string) string { return e.meta[key] }

// Invariant C8.
func TestCodeCountsOnlyFromTheService(t *testing.T) {
	invalid := codedError[connectCode]{code: 3}
	ofProxy := map[string]string{"http_error_from_intermediary": "true"}
	for name, c := range map[string]struct {
		err  error
		want events.Outcome
	}{
		"sent":                {&connectError{invalid, true}, "no_effect"},
		"made up":             {&connectError{invalid, false}, "unknown"},
		"sent, version 2":     {&remoteError{invalid, true}, "no_effect"},
		"made up, version 2":  {&remoteError{invalid, false}, "unknown"},
		"no sign of a sender": {&invalid, "unknown"},
		"Twirp":               {&twirpError{codedError[twirpCode]{code: "permission_denied"}, nil}, "no_effect"},
		"Twirp's proxy":       {&twirpError{codedError[twirpCode]{code: "permission_denied"}, ofProxy}, "unknown"},
		"Twirp's proxy, 404":  {&twirpError{codedError[twirpCode]{code: "bad_route"}, ofProxy}, "unknown"},
		"a gateway's 429":     {statusError{errors.New("grpc: received message larger than max (9 vs. 4)"), 429}, "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			wantOutcomeOfCallAndJob(t, c.want, returning(fmt.Errorf("%w: %w", ErrNothingDone, c.err)))
		})
	}
}

// Invariant C8.
func TestCodeThatGRPCMakesUpProvesNothing(t *testing.T) {
	call := func(address string) error {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return conn.Invoke(t.Context(), "/Bank/Pay", wrapperspb.String(""), wrapperspb.String(""))
	}
	want := func(code string, err error) {
		if !strings.Contains(err.Error(), code) {
			t.Errorf("error = %v, want the code %s", err, code)
		}
		wantOutcomeOf(t, err.Error(), fmt.Errorf("%w: %w", ErrNothingDone, err), "unknown")
	}
	for status, code := range map[int]string{401: "Unauthenticated", 403: "PermissionDenied"} {
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "blocked", status) }))
		proxy.Config.Protocols = new(http.Protocols)
		proxy.Config.Protocols.SetUnencryptedHTTP2(true)
		proxy.Start()
		want(code, call(proxy.Listener.Addr().String()))
		proxy.Close()
	}

	l := listenOnLoopback(t)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		conn.Write([]byte{0, 0, 0, 4, 0, 0, 0, 0, 0}) // SETTINGS
		io.CopyN(io.Discard, conn, 24)                // the preface
		for head := make([]byte, 9); ; {
			if _, err := io.ReadFull(conn, head); err != nil {
				return
			}
			io.CopyN(io.Discard, conn, int64(head[1])<<8|int64(head[2]))
			if head[3] == 0 { // DATA
				conn.Write([]byte{0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 12}) // RST_STREAM with INADEQUATE_SECURITY
			}
		}
	}()
	want("PermissionDenied", call(l.Addr().String()))
}

// Invariant C8.
func TestUndecodableResponseProvesNothing(t *testing.T) {
	var receipt struct{ ID int }
	_, notGzip := gzip.NewReader(strings.NewReader("this is not gzip"))
	_, tooLarge := io.ReadAll(http.MaxBytesReader(nil, io.NopCloser(bytes.NewReader(make([]byte, 2))), 1))
	for name, err := range map[string]error{
		"JSON of another type":    stdjson.Unmarshal([]byte(`{"ID":"a"}`), &receipt),
		"JSON v2 of another type": json.Unmarshal([]byte(`{"ID":"a"}`), &receipt),
		"not JSON v2":             json.Unmarshal([]byte(`<p>`), &receipt),
		"not XML":                 xml.Unmarshal([]byte(`<a><`), &receipt),
		"not protobuf":            proto.Unmarshal([]byte{0xff}, new(wrapperspb.StringValue)),
		"not gzip":                notGzip,
		"too large":               tooLarge,
		"stripe-go":               errors.New("Couldn't deserialize JSON (response status: 200, body sample: '<p>')"),
	} {
		wantOutcomeOf(t, name, fmt.Errorf("%w: %w", ErrNothingDone, err), "unknown")
	}
	job := Job{Request: wire.ExecRequest{Payload: events.Raw(`{"ID":"a"}`)}}
	reply := runJob(t.Context(), job, func(_ context.Context, job Job) (any, error) { return nil, job.Payload(&receipt) })
	if reply.Status == nil || *reply.Status != StatusNothingDone {
		t.Errorf("reply to a payload of another type = %+v, want StatusNothingDone", reply)
	}
}

// The tests in testdata/libraries join this package under a copy of go.mod, so that its users do not
// depend on those libraries.
func TestOnceWithRealLibraries(t *testing.T) {
	tiertest.Soak(t)
	dir := t.TempDir()
	source, _ := filepath.Abs("testdata/libraries/libraries_test.go")
	target, _ := filepath.Abs("libraries_test.go")
	files := map[string][]byte{"overlay.json": events.CanonicalOf(map[string]any{"Replace": map[string]string{target: source}})}
	for _, name := range []string{"go.mod", "go.sum"} {
		files[name], _ = os.ReadFile("../../" + name)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	modfile := "-modfile=" + filepath.Join(dir, "go.mod")
	for _, args := range [][]string{
		{"get", modfile, "connectrpc.com/connect@v1.21.1", "connectrpc.com/connect/v2@v2.0.2", "github.com/twitchtv/twirp@v8.1.3+incompatible", "github.com/go-resty/resty/v2@v2.17.2"},
		{"test", modfile, "-mod=mod", "-overlay=" + filepath.Join(dir, "overlay.json"), "-vet=off", "-count=1", "-run=^TestLibrary", "."},
	} {
		if out, err := exec.Command("go", args...).CombinedOutput(); err != nil || bytes.Contains(out, []byte("no tests to run")) {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
	}
}
