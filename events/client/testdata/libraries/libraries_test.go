package client

// TestOnceWithRealLibraries runs this file.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"
	connect2 "connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/go-resty/resty/v2"
	"github.com/twitchtv/twirp/example"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/effectd/effectd/events"
)

func TestLibraryCodes(t *testing.T) {
	clients := map[string]func(context.Context, string) error{
		"Connect": func(ctx context.Context, url string) error {
			c := connect.NewClient[wrapperspb.Int32Value, wrapperspb.Int32Value](http.DefaultClient, url+"/Bank/Pay", connect.WithProtoJSON())
			_, err := c.CallUnary(ctx, connect.NewRequest(wrapperspb.Int32(1)))
			return err
		},
		"Connect 2": func(ctx context.Context, url string) error {
			c := connect2.NewClient(connecthttp.NewTransport(http.DefaultClient, url, connecthttp.WithProtoJSON()))
			return c.CallUnary(ctx, connect2.Spec{Procedure: "/Bank/Pay"}, wrapperspb.Int32(1), wrapperspb.Int32(0))
		},
		"Twirp": func(ctx context.Context, url string) error {
			_, err := example.NewHaberdasherJSONClient(url, http.DefaultClient).MakeHat(ctx, new(example.Size))
			return err
		},
	}
	for name, c := range map[string]struct {
		status         int
		encoding, body string
		want           events.Outcome
	}{
		"a refusal":               {400, "", `{"code":"invalid_argument"}`, "no_effect"},
		"a denial":                {403, "", `{"code":"permission_denied"}`, "no_effect"},
		"a field of another type": {200, "", `{"size":"large"}`, "unknown"},
		"not JSON":                {200, "", `<p>`, "unknown"},
		"not gzip":                {200, "gzip", `this is not gzip`, "unknown"},
		"a proxy's 401":           {401, "", `<p>`, "unknown"},
		"a proxy's 403":           {403, "", `<p>`, "unknown"},
		"a proxy's 404":           {404, "", `<p>`, "unknown"},
	} {
		service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if c.encoding != "" {
				w.Header().Set("Content-Encoding", c.encoding)
			}
			w.WriteHeader(c.status)
			io.Copy(w, strings.NewReader(c.body))
		}))
		for library, call := range clients {
			t.Run(library+" with "+name, func(t *testing.T) {
				wantOutcomeOfCallAndJob(t, c.want, func(ctx context.Context) error { return fmt.Errorf("%w: %w", ErrNothingDone, call(ctx, service.URL)) })
			})
		}
		service.Close()
	}
}

func TestLibraryResponses(t *testing.T) {
	url := newStatusService(t)
	for status, want := range map[string]events.Outcome{"200": "succeeded", "303": "succeeded", "301": "unknown", "503": "unknown"} {
		l := newGrantingLedger(t)
		Once(t.Context(), "mail", status, nil, func(ctx context.Context) (*resty.Response, error) {
			return resty.New().R().SetContext(ctx).Post(url + status)
		}, l.use)
		l.wantOutcome(events.EffectID(status), want)
	}
}
