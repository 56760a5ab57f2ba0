package client

import (
	"context"
	_ "embed"
	stdjson "encoding/json"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
)

//go:embed testdata/cases/once_errors.json
var onceErrorCases []byte

// A describedError is an `error` of once_errors.json, in the shape of a service library's error.
//
// In each case, the function throws `error` as an instance of a class that the option `listed`
// names. The library must report `outcome`. An error may have a `name`, `code`, `type` and `status`,
// and further errors as its `cause`, `detail` and `errors`. [isRejection] explains the statuses.
type describedError struct {
	Name, Code, Type string
	Status           int
	Cause, Detail    *describedError
	Errors           []*describedError
}

// goEquivalents maps the names, codes and types of other languages to the errors that Go has for them.
var goEquivalents = map[string]error{
	"TimeoutError": context.DeadlineExceeded, "ReadTimeout": os.ErrDeadlineExceeded, "request-timeout": context.DeadlineExceeded,
	"AbortError": context.Canceled, "APIConnectionError": io.ErrUnexpectedEOF, "StripeConnectionError": &net.OpError{Op: "read", Err: io.EOF},
	"ETIMEDOUT": syscall.ETIMEDOUT, "ECONNABORTED": syscall.ECONNABORTED, "ECONNRESET": syscall.ECONNRESET, "EPIPE": syscall.EPIPE,
	"ECONNREFUSED": &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, "ENOTFOUND": &net.DNSError{IsNotFound: true},
	"invalid-json": &stdjson.SyntaxError{},
}

func (*describedError) Error() string { return "boom" }

func (e *describedError) Unwrap() (all []error) {
	for _, name := range []string{e.Name, e.Code, e.Type} {
		if err := goEquivalents[name]; err != nil {
			all = append(all, err)
		}
	}
	for _, cause := range append([]*describedError{e.Cause, e.Detail}, e.Errors...) {
		if cause != nil {
			all = append(all, cause)
		}
	}
	return all
}

var listedErrors = map[string]error{"nothing_done": ErrNothingDone, "declined": ErrDeclined}

func wantOutcomeOf(t *testing.T, name string, err error, want events.Outcome) {
	withGrantingLedger(t, name, func(t *testing.T, l *grantingLedger) {
		l.call(t.Context(), "k", func(ctx context.Context) error {
			// The table's failures to connect count as observed.
			trace := httptrace.ContextClientTrace(ctx)
			for _, code := range []string{"ECONNREFUSED", "ENOTFOUND"} {
				trace.GetConn("service:80")
				trace.ConnectStart("", "")
				trace.ConnectDone("", "", goEquivalents[code])
			}
			return err
		})
		l.wantOutcome("k", want)
		if hasWarned := l.warnings.Len() > 0; hasWarned != (want == "unknown") {
			t.Errorf("warnings = %q, want one only if the error was overruled", &l.warnings)
		}
	})
}

// Invariant C8.
func TestOnceSharedErrorCases(t *testing.T) {
	var table struct {
		Cases []struct {
			Name, Listed string
			Error        *describedError
			Outcome      events.Outcome
		}
	}
	if err := json.Unmarshal(onceErrorCases, &table, json.MatchCaseInsensitiveNames(true)); err != nil {
		t.Fatal(err)
	}
	for _, c := range table.Cases {
		wantOutcomeOf(t, c.Name, fmt.Errorf("%w: %w", listedErrors[c.Listed], c.Error), c.Outcome)
	}
}

// Invariant C8.
func TestOnceJudgesErrorsOfNetHTTP(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cut" {
			w.Header().Set("Content-Length", "100")
			return
		}
		panic(http.ErrAbortHandler)
	}))
	post := func(path string) error {
		response, err := service.Client().Post(service.URL+path, "", nil)
		if err == nil {
			_, err = io.ReadAll(response.Body)
			err = errors.Join(err, response.Body.Close())
		}
		return fmt.Errorf("%w: %w", ErrNothingDone, err)
	}
	wantOutcomeOf(t, "closed connection", post("/close"), "unknown")
	wantOutcomeOf(t, "cut-off response", post("/cut"), "unknown")
	service.Close()
	wantOutcomeOf(t, "refused connection without the context", post("/"), "unknown")
}
