package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newStatusService returns the URL of a service that answers /N with the status N. A redirect leads to /200.
func newStatusService(t *testing.T) string {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Location", "/200")
		w.WriteHeader(status)
	}))
	t.Cleanup(service.Close)
	return service.URL + "/"
}

func postForResponse(ctx context.Context, t *testing.T, url string) *http.Response {
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("{}"))
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	return response
}

// A copiedResponse has the shape of the responses of SendGrid and stripe-go.
type copiedResponse struct {
	StatusCode int
	Headers    map[string][]string
}

// A getterResponse has the shape of fasthttp's.
type getterResponse struct {
	Header struct{}
	status int
}

func (r *getterResponse) StatusCode() int { return r.status }

// Invariant C13.
func TestReturnedResponseMustBeASuccess(t *testing.T) {
	url := newStatusService(t)
	for shape, wrap := range map[string]func(*http.Response) any{
		"pointer":  func(r *http.Response) any { return r },
		"value":    func(r *http.Response) any { return *r },
		"embedded": func(r *http.Response) any { return &struct{ *http.Response }{r} },
		"field":    func(r *http.Response) any { return struct{ RawResponse *http.Response }{r} },
		"private":  func(r *http.Response) any { return struct{ raw *http.Response }{r} },
		"nested":   func(r *http.Response) any { return map[string]any{"mails": []any{"id", r}} },
		"copy":     func(r *http.Response) any { return &copiedResponse{StatusCode: r.StatusCode} },
		"getter":   func(r *http.Response) any { return &getterResponse{status: r.StatusCode} },
	} {
		for status, want := range map[int]events.Outcome{200: "succeeded", 204: "succeeded", 304: "unknown", 404: "unknown", 429: "unknown", 503: "unknown"} {
			t.Run(fmt.Sprint(shape, " ", status), func(t *testing.T) {
				l := newGrantingLedger(t)
				value, err := Once(t.Context(), "mail", "k", nil, func(ctx context.Context) (any, error) {
					return wrap(postForResponse(ctx, t, url+strconv.Itoa(status))), nil
				}, l.use)
				l.wantOutcome("k", want)
				if errors.Is(err, ErrOutcomeUnknown) != (want == "unknown") || value == nil {
					t.Errorf("Once = %v, %v, want the value, and ErrOutcomeUnknown only if that is the outcome", value, err)
				}
				if r := l.reports["k"]; want == "unknown" && (r.Ending != events.EndingComplete || !strings.Contains(r.Error, fmt.Sprint("+sent: HTTP ", status))) {
					t.Errorf("report = %+v, want a complete ending and the status", r)
				}
			})
		}
	}
}

// Invariant C13.
func TestReturnedResponseAfterARedirect(t *testing.T) {
	url := newStatusService(t)
	for status, want := range map[string]events.Outcome{"301": "unknown", "302": "unknown", "303": "succeeded", "307": "succeeded", "308": "succeeded"} {
		l := newGrantingLedger(t)
		Once(t.Context(), "mail", status, nil, func(ctx context.Context) (*http.Response, error) { return postForResponse(ctx, t, url+status), nil }, l.use)
		l.wantOutcome(events.EffectID(status), want)
	}
}

// Invariant C13.
func TestOwnValueWithAStatusIsNoResponse(t *testing.T) {
	type ring struct{ Next *ring }
	cycle := new(ring)
	cycle.Next = cycle
	for i, value := range []any{
		struct{ Status int }{503},
		struct{ StatusCode int }{503},
		map[string]any{"StatusCode": 503, "Header": http.Header{}},
		struct {
			StatusCode int
			Headers    map[string]string
		}{StatusCode: 503},
		struct{ *http.Response }{},
		(*getterResponse)(nil),
		(*http.Response)(nil),
		cycle,
	} {
		l, key := newGrantingLedger(t), strconv.Itoa(i)
		Once(t.Context(), "mail", key, nil, func(context.Context) (any, error) { return value, nil }, l.use)
		l.wantOutcome(events.EffectID(key), "succeeded")
	}
}

// Invariant C13.
func TestJobThatReturnsAResponse(t *testing.T) {
	for _, c := range []struct {
		status    int
		err       error
		hasStatus bool
	}{{202, nil, true}, {402, nil, false}, {503, nil, false}, {402, ErrDeclined, true}, {503, ErrDeclined, false}, {503, ErrNothingDone, false}} {
		reply := runJob(t.Context(), Job{}, func(context.Context, Job) (any, error) { return &copiedResponse{StatusCode: c.status}, c.err })
		if (reply.Status != nil) != c.hasStatus {
			t.Errorf("status %d with error %v: reply = %+v, want a status: %v", c.status, c.err, reply, c.hasStatus)
		}
	}
}

// Invariant C13.
func TestCheckThatFindsAFailedResponse(t *testing.T) {
	l := newGrantingLedger(t)
	o := newOnceCall("mail", "k", []OnceOption{l.use})
	o.effect = &wire.Effect{EffectID: "k", State: wire.StateUnknown}
	_, _, err := settleByCheck(t.Context(), o, func(context.Context) (*http.Response, bool, error) {
		return &http.Response{StatusCode: 404, Body: io.NopCloser(nil)}, true, nil
	})
	if !errors.Is(err, ErrOutcomeUnknown) || len(l.reports) > 0 {
		t.Errorf("error = %v, reports = %+v, want ErrOutcomeUnknown and no report", err, l.reports)
	}
}

// Invariant C8.
func TestRefusedMailProvesNothingAboutAPayment(t *testing.T) {
	url := newStatusService(t)
	wantOutcomeOfCallAndJob(t, "unknown", func(ctx context.Context) error {
		postForResponse(ctx, t, url+"200")
		return fmt.Errorf("%w: %w", ErrNothingDone, sendMail(t, "recipients", 550))
	})
}

// Invariant C8.
func TestOnceTellsAnEnclosingCommand(t *testing.T) {
	dir := t.TempDir()
	marker, other := filepath.Join(dir, "effectd-once-1"), filepath.Join(dir, "other")
	os.WriteFile(marker, nil, 0o600)
	os.WriteFile(other, nil, 0o600)
	t.Setenv("EFFECTD_ONCE_CALLS", fmt.Sprintf(`[{"name":"a"},{"marker":%q},{"marker":%q}]`, other, marker))
	newGrantingLedger(t).call(t.Context(), "k", func(context.Context) error {
		if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) != 1 || left[0] != other {
			t.Errorf("files = %q, want only %q", left, other)
		}
		return nil
	})
}
