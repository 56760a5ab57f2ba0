// Package alerttest helps to test alert rules. It starts a real Prometheus server that scrapes
// running nodes and evaluates the rules.
package alerttest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/porttest"
)

// waitTimeout is the maximum duration of any wait in this package.
const waitTimeout = 3 * time.Minute

// Prometheus is a running Prometheus server that scrapes the nodes under test.
type Prometheus struct {
	testing.TB
	URL string
}

// Watch starts a Prometheus server that evaluates rules until the test ends. It removes the rules'
// "for" clauses, so alerts fire immediately. It skips the test if Prometheus is not installed.
func Watch(t testing.TB, rules, tokenFile string, metricsURLs ...string) *Prometheus {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Skip("prometheus is not installed")
	}
	var quick, targets []string
	for line := range strings.Lines(rules) {
		if !strings.HasPrefix(strings.TrimSpace(line), "for:") {
			quick = append(quick, line)
		}
	}
	for _, u := range metricsURLs {
		at, err := url.Parse(u)
		if err != nil {
			t.Fatal(err)
		}
		targets = append(targets, fmt.Sprintf("%q", at.Host))
	}
	dir, port := t.TempDir(), porttest.Free(t)
	config := "global: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}\nrule_files: [alerts.yaml]\n" +
		"scrape_configs: [{job_name: effectd, authorization: {credentials_file: " + fmt.Sprintf("%q", tokenFile) + "}, static_configs: [{targets: [" + strings.Join(targets, ", ") + "]}]}]\n"
	for name, text := range map[string]string{"alerts.yaml": strings.Join(quick, ""), "prometheus.yml": config} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	server := exec.CommandContext(ctx, program, "--config.file="+filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path="+filepath.Join(dir, "data"),
		fmt.Sprintf("--web.listen-address=127.0.0.1:%d", port), "--log.level=error")
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(); _ = server.Wait() })
	return &Prometheus{t, fmt.Sprintf("http://127.0.0.1:%d", port)}
}

// query evaluates a PromQL expression and returns the alert names in the result. If the query
// fails, ok is false.
func (p *Prometheus) query(expression string) (names []string, ok bool) {
	resp, err := http.Get(p.URL + "/api/v1/query?query=" + url.QueryEscape(expression))
	if err != nil {
		return nil, false
	}
	defer func() { _ = resp.Body.Close() }()
	var all struct {
		Data struct {
			Result []struct {
				Metric map[string]string `json:"metric"`
			} `json:"result"`
		} `json:"data"`
	}
	if resp.StatusCode != http.StatusOK || json.NewDecoder(resp.Body).Decode(&all) != nil {
		return nil, false
	}
	for _, r := range all.Data.Result {
		names = append(names, r.Metric["alertname"])
	}
	slices.Sort(names)
	return slices.Compact(names), true
}

// Fires waits until the set of firing alerts is exactly `want`.
func (p *Prometheus) Fires(when string, want ...string) {
	p.Helper()
	p.waitUntil(when, `ALERTS{alertstate="firing"}`, func(got []string) bool { return slices.Equal(got, want) }, want)
}

// Fired waits until the alert has fired at least once, however briefly.
func (p *Prometheus) Fired(when, want string) {
	p.Helper()
	p.waitUntil(when, `count_over_time(ALERTS{alertstate="firing"}[5m])`, func(got []string) bool { return slices.Contains(got, want) }, []string{want})
}

func (p *Prometheus) waitUntil(when, expression string, is func([]string) bool, want []string) {
	p.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(100 * time.Millisecond) {
		got, ok := p.query(expression)
		if ok && is(got) && p.hasScraped() {
			return
		}
		if time.Now().After(deadline) {
			p.Fatalf("%s: firing alerts are %v, want %v", when, got, want)
		}
	}
}

// hasScraped reports whether Prometheus has scraped at least one node. No alert can fire until it
// has.
func (p *Prometheus) hasScraped() bool {
	names, ok := p.query("up")
	return ok && len(names) > 0
}
