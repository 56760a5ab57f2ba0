package bench

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	restate "github.com/restatedev/sdk-go"
	"github.com/restatedev/sdk-go/ingress"
	"github.com/restatedev/sdk-go/server"
)

var (
	restateIngress = flag.String("restate", "", "ingress `URL` of a scratch Restate server on this machine")
	restateAdmin   = flag.String("restate-admin", "", "`URL` of that server's admin API")
)

func restateHandler(ctx restate.Context, _ request) (string, error) {
	return restate.Run(ctx, func(restate.RunContext) (string, error) { return result, nil })
}

// BenchmarkRestate calls a service with an idempotency key, which makes Restate retain the result.
func BenchmarkRestate(b *testing.B) {
	if *restateIngress == "" || *restateAdmin == "" {
		b.Skip("needs -restate and -restate-admin")
	}
	service := restate.NewService("Bench").Handler("Step", restate.NewServiceHandler(restateHandler))
	handler, err := server.NewRestate().WithLogger(warnings, true).Bind(service).Handler()
	check(err)
	endpoint := httptest.NewUnstartedServer(handler)
	endpoint.Config.Protocols = new(http.Protocols)
	endpoint.Config.Protocols.SetUnencryptedHTTP2(true)
	endpoint.Start()
	defer endpoint.Close()

	deployment := fmt.Sprintf(`{"uri": %q, "force": true}`, endpoint.URL)
	response, err := http.Post(*restateAdmin+"/deployments", "application/json", strings.NewReader(deployment))
	check(err)
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		body, _ := io.ReadAll(response.Body)
		b.Fatalf("registering the service: %s: %s", response.Status, body)
	}

	// The default transport keeps only two idle connections, so most calls would open a new one.
	keepAlive := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: maxInFlight}}
	step := ingress.Service[request, string](ingress.NewClient(*restateIngress, ingress.WithHttpClient(keepAlive)), "Bench", "Step")
	measure(b, func(r request) error {
		_, err := step.Request(b.Context(), r, restate.WithIdempotencyKey(r.Key))
		return err
	})
}
