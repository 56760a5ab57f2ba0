//go:build system || soak

package servicetest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A reverseProxy is a proxy with its default settings for retries and connections.
type reverseProxy struct {
	name  string
	start func(t *testing.T, dir, address, upstream string)
	// repeatsByKey is true if it repeats a request that has a key header and no body, and
	// repeatsByMethod if it repeats PUT and DELETE, whatever effectd sends.
	repeatsByKey, repeatsByMethod bool
}

var reverseProxies = []reverseProxy{
	{name: "caddy", repeatsByKey: true, start: func(t *testing.T, dir, address, upstream string) {
		config := writeFile(t, dir, "Caddyfile", fmt.Sprintf("{\nadmin off\nauto_https off\n}\nhttp://%s {\nbind 127.0.0.1\nreverse_proxy %s\n}\n", address, upstream))
		startServer(t, newServerCommand(dir, installedPath(t, "proxies/bin/caddy"), "run", "--config", config), acceptsConnections(address))
	}},
	{name: "traefik", repeatsByKey: true, start: func(t *testing.T, dir, address, upstream string) {
		config := writeFile(t, dir, "routes.yaml", "http:\n  routers: {all: {rule: 'PathPrefix(`/`)', service: all}}\n"+
			"  services: {all: {loadBalancer: {servers: [{url: 'http://"+upstream+"'}]}}}\n")
		startServer(t, newServerCommand(dir, installedPath(t, "proxies/bin/traefik"), "--entrypoints.web.address="+address,
			"--providers.file.filename="+config, "--global.checknewversion=false", "--global.sendanonymoususage=false"), acceptsConnections(address))
	}},
	{name: "nginx", start: func(t *testing.T, dir, address, upstream string) {
		startNginx(t, dir, address, fmt.Sprintf("server { listen %s; location / { proxy_pass http://%s; } }", address, upstream))
	}},
	// With max_fails=0, one case does not take the servers out of service for the next.
	{name: "nginx-pair", repeatsByMethod: true, start: func(t *testing.T, dir, address, upstream string) {
		startNginx(t, dir, address, fmt.Sprintf(`upstream pair { server %[2]s max_fails=0; server %[2]s max_fails=0; }
			server { listen %[1]s; location / { proxy_pass http://pair; } }`, address, upstream))
	}},
}

// A repeatResponse is a service's response to a request that it has already carried out.
type repeatResponse struct {
	status int
	body   string
}

// repeatResponses has the responses for the bundled contracts that use PUT or DELETE.
var repeatResponses = map[string][]repeatResponse{
	"delete-object": {{404, ""}, {412, ""}},
	"s3-delete":     {{404, "<Error><Code>NoSuchKey</Code></Error>"}, {412, "<Error><Code>PreconditionFailed</Code></Error>"}},
	"s3-put":        {{412, "<Error><Code>PreconditionFailed</Code></Error>"}},
	"github-merge":  {{405, `{"message":"Pull Request is not mergeable"}`}, {405, `{"message":"Merge already in progress"}`}},
	"kubernetes-delete": {{404, `{"kind":"Status","status":"Failure","reason":"NotFound","code":404}`},
		{409, `{"kind":"Status","status":"Failure","reason":"Conflict","code":409,"message":"Operation cannot be fulfilled on Pod \"web-0\": ` +
			`the UID in the precondition (u1) does not match the UID in record (u2). The object might have been deleted and then recreated"}`}},
}

// A droppingService acts on a request and then closes the connection without a response.
type droppingService struct {
	url string // of the proxy in front of it

	mu       sync.Mutex
	requests int
	onRepeat repeatResponse
}

func startDroppingService(t *testing.T, proxy reverseProxy) *droppingService {
	address := freeAddress()
	s := &droppingService{url: "http://" + address}
	upstream := httptest.NewServer(s)
	t.Cleanup(upstream.Close)
	proxy.start(t, t.TempDir(), address, upstream.Listener.Addr().String())
	eventually(t, proxy.name+" to route requests", apiClient{base: s.url}.newHealthCheck("/token"))
	return s
}

func (s *droppingService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	if strings.HasSuffix(r.URL.Path, "/token") {
		io.WriteString(w, `{"access_token":"an-access-token","token_type":"Bearer","expires_in":3600}`)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	if s.requests == 1 {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("Server", "AmazonS3")
	w.WriteHeader(s.onRepeat.status)
	io.WriteString(w, s.onRepeat.body)
}

// countRequests returns the number of requests that reach the service during send. The proxy first
// gets an idle connection, because Go repeats a request only on a connection that it has reused.
func (s *droppingService) countRequests(t *testing.T, onRepeat repeatResponse, send func()) int {
	apiClient{base: s.url}.call(t, 200, "GET", "/token", "")
	s.mu.Lock()
	s.requests, s.onRepeat = 0, onRepeat
	s.mu.Unlock()
	send()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

var (
	serviceOriginPattern = regexp.MustCompile(`(url: ["']?)https://[^/\s]+`)
	tlsSettingPattern    = regexp.MustCompile(`(?m)^ +tls: .*\n`)
)

// sendThrough sends one effect of a bundled contract to url, and returns its outcome.
func sendThrough(t *testing.T, url, name string) events.Outcome {
	_, in := loadSampleContract(t, name)
	text := tlsSettingPattern.ReplaceAllString(serviceOriginPattern.ReplaceAllString(readBundledContract(t, name), "${1}"+url), "")
	c := must(operation.Propose(name, []byte(text)))(t)
	if call := must(c.HTTPSend(in))(t); !strings.HasPrefix(call.URL, url+"/") {
		t.Fatalf("the request goes to %s, want %s", call.URL, url)
	}
	shot := must(dispatcher.NewHTTP(time.Now).Render(dispatcher.Send{Contract: c, EffectID: in.EffectID, IdempotencyKey: in.IdempotencyKey,
		Payload: in.Payload, Secret: in.Secret, Binding: events.Binding{Resource: in.Resource, Precondition: in.Precondition}}))(t)
	return shot.Fire(t.Context(), time.Now().Add(waitTimeout)).Outcome
}

// importClose imports an endpoint without a body, which declares an idempotency header.
func importClose(t *testing.T, name, url, header string, isRequired bool) string {
	document := fmt.Sprintf("openapi: 3.0.0\nservers: [{url: %q}]\npaths: {/close: {post: {operationId: %s, "+
		"parameters: [{in: header, name: %s, required: %t, schema: {type: string}}]}}}", url, name, header, isRequired)
	return string(must(must(importer.FromOpenAPI(importer.API{}, []byte(document), ""))(t)[0].File())(t).Text)
}

// The service acts and then drops the connection. The outcome must not deny the action, and nothing
// that effectd adds may make a proxy repeat it.
func TestProxiesCauseNoFalseOutcomeOrSecondRun(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	names := []string{"delete-object", "s3-put", "stripe-payment"}
	if tiertest.Pick(false, false, true) {
		names = nil
		for _, file := range must(filepath.Glob("../../contracts/*.yaml"))(t) {
			names = append(names, strings.TrimSuffix(filepath.Base(file), ".yaml"))
		}
	}
	services := map[string]*droppingService{}
	var imported []string
	for _, proxy := range reverseProxies {
		s, prefix := startDroppingService(t, proxy), strings.ReplaceAll(proxy.name, "-", "_")
		services[proxy.name] = s
		imported = append(imported, importClose(t, prefix+"_plain", s.url, "Idempotency-Key", false),
			importClose(t, prefix+"_prefixed", s.url, "X-Idempotency-Key", false), importClose(t, prefix+"_required", s.url, "Idempotency-Key", true),
			strings.Replace(importClose(t, prefix+"_bare", s.url, "Idempotency-Key", true), `body: "{}"`, "body: none\n  headers: {Idempotency-Key: '${idempotency_key}'}", 1)+
				"because: {repeated_by_proxy: the test needs a repeat}\n")
	}
	n := startNode(t, nil, imported...)
	for _, proxy := range reverseProxies {
		s, prefix := services[proxy.name], strings.ReplaceAll(proxy.name, "-", "_")
		for _, name := range names {
			c, in := loadSampleContract(t, name)
			responses, wantRequests := []repeatResponse{{200, "{}"}}, 1
			if method := must(c.HTTPSend(in))(t).Method; proxy.repeatsByMethod && (method == "PUT" || method == "DELETE") {
				responses, wantRequests = repeatResponses[name], 2
				if responses == nil {
					t.Errorf("%s uses %s, want an entry in repeatResponses", name, method)
				}
			}
			for _, response := range responses {
				var outcome events.Outcome
				requests := s.countRequests(t, response, func() { outcome = sendThrough(t, s.url, name) })
				if requests != wantRequests || outcome != events.OutcomeUnknown && outcome != events.OutcomeSucceeded {
					t.Errorf("%s through %s, with %v for a repeat: outcome %q after %d requests, want unknown or succeeded after %d",
						name, proxy.name, response, outcome, requests, wantRequests)
				}
			}
		}
		for _, suffix := range []string{"_plain", "_prefixed", "_required"} {
			if got := s.countRequests(t, repeatResponse{status: 200}, func() { n.submit(prefix+suffix, "{}").wantSummary("unknown") }); got != 1 {
				t.Errorf("%s%s ran %d times, want once", prefix, suffix, got)
			}
		}
		// Without the body that the importer adds, the header shows that this test can detect a repeat. The
		// proxy may not have put its connection back yet, so one try is not enough.
		if proxy.repeatsByKey {
			eventually(t, proxy.name+" to repeat a request with a key header", func() bool {
				return s.countRequests(t, repeatResponse{status: 200}, func() { n.submit(prefix+"_bare", "{}") }) == 2
			})
		}
	}
}
