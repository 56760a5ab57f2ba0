package home

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// The template lists every key, and uncommenting it yields the defaults.
func TestTemplateMatchesDefaults(t *testing.T) {
	var live []string
	for line := range strings.Lines(ConfigTemplate) {
		if text, ok := strings.CutPrefix(line, "# "); ok && strings.Contains(text, ":") && !strings.Contains(text, ". ") && !strings.Contains(text, "; ") {
			live = append(live, text)
		}
	}
	text := strings.Replace(strings.Join(live, ""), "node: node\n", "", 1)
	c, err := ParseConfig("template", []byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	want := (Config{}).WithDefaults()
	want.limited, want.sized = true, true // the uncommented template sets the limits and sizes explicitly
	want.namedLimits = want.Limits
	if !reflect.DeepEqual(c, want) {
		t.Errorf("%+v\nwant\n%+v", c, want)
	}
	for _, typ := range []reflect.Type{reflect.TypeFor[Config](), reflect.TypeFor[LimitsConfig](), reflect.TypeFor[TLSConfig](), reflect.TypeFor[ConsoleConfig]()} {
		for i := range typ.NumField() {
			if key := typ.Field(i).Tag.Get("yaml"); !strings.Contains(ConfigTemplate, key+":") {
				t.Errorf("no %s in the template", key)
			}
		}
	}
}

func TestParseConfig(t *testing.T) {
	c, err := ParseConfig("effectd.yaml", []byte("node: n1\nlimits:\n  effect_records: 5\n  live_bytes: 2MiB\n  record_bytes: 8192\n  log_bytes: 2 GiB\npermit_ttl: 90s\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := events.Limits{Profile: "local", EffectRecords: 5, LiveBytes: 2 << 20, RecordBytes: 8192, LogBytes: 2 << 30,
		PreparedPerPrincipal: 1000, RequestsInFlight: 1024, PermitTTLMS: 90_000}
	if got := c.LedgerLimits(); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if c.Node != "n1" || time.Duration(c.ShutdownBudget) != 10*time.Minute {
		t.Errorf("%+v", c)
	}
	for _, empty := range []string{"", "\n", "# only comments\n", "---\n", "limits:\n"} {
		if _, err := ParseConfig("effectd.yaml", []byte(empty)); err != nil {
			t.Errorf("%q: %v", empty, err)
		}
	}
}

func TestConfigErrors(t *testing.T) {
	for text, wantErr := range map[string]string{
		"node: a\nlimts: {}\n":                        `effectd.yaml:2:1: unknown field "limts"`,
		"limits:\n  profile: local\n  effects: 3\n":   `effectd.yaml:3:3: unknown field "effects"`,
		"permit_ttl: 300\n":                           "effectd.yaml:1:13: expected a duration",
		"node: a\nspool_bytes: lots\n":                "effectd.yaml:2:14: expected a size",
		"spool_bytes: 99999999999999GiB\n":            "effectd.yaml:1:14: expected a size",
		"spool_bytes: [1]\n":                          "expected a size",
		"node: [1\n":                                  "effectd.yaml:1",
		"limits: 3\n":                                 "effectd.yaml:1",
		"node: a\nnode: b\n":                          "effectd.yaml:2",
		"node: a\n---\nnode: b\n":                     "more than one YAML document",
		"node: A b\n":                                 "node: must be",
		"limits: {record_bytes: 1MiB}\n":              "limits.record_bytes: must be",
		"limits: {effect_records: -1}\n":              "limits.effect_records: must be",
		"limits: {effect_records: 20.000}\n":          "effectd.yaml:1:26: the number 20.000 is ambiguous",
		"limits:\n  effect_records: 20,000\n":         "effectd.yaml:2:19: the number 20,000 is ambiguous",
		"limits: {effect_records: 020000}\n":          "plain digits",
		"limits: {live_bytes: 1.5}\n":                 "plain digits",
		"\xff\xfen\x00o\x00":                          "encoded as UTF-16",
		"limits: {profile: huge}\n":                   "limits.profile",
		"disk_reserve: -5MiB\n":                       "disk_reserve: must be",
		"permit_ttl: -3s\n":                           "permit_ttl: must be",
		"replicas: 9\n":                               "replicas: must be",
		"tls: {cert: a.pem}\n":                        `tls: "cert" and "key" must be set together`,
		"console: {url: ledger.example.org}\n":        "console.url: must be the URL that users open in their browser, such as https://",
		"console: {url: 'http://a.example'}\n":        "console.url: must use https://",
		"console: {url: 'https://a.example/c'}\n":     "console.url: must not have a path",
		"console: {url: 'https://192.0.2.7'}\n":       "console.url: must use a host name",
		"notify: 3":                                   "effectd.yaml:1:9: notify: expected a mapping",
		"notify:\n- url: http://a\n  group: a/b\n":    `effectd.yaml:3:3: unknown field "group"`,
		"notify: {url: 'http://a', group: a/b}":       `unknown field "group"`,
		"notify: [{url: 'http://a', details: 1}]":     "details: expected true or false",
		"notify: [{url: 'http://a'}, {}]":             "receiver 2 has no url",
		"notify: [{url: 'http://a'}, {url: b}]":       "or http:// (receiver 2)",
		"notify: [{url: 'http://a', groups: []}]":     "notify.groups is empty",
		"notify: {url: 'http://a', groups: [a]}":      "TENANT/GROUP",
		"notify: {groups: [a/b], on: [pause]}":        "gets only approval and unsent",
		"console: {oidc: {required: true}}\n":         "console.oidc.issuer: must be",
		"console: {oidc: {issuer: 'http://a.test'}}":  "console.oidc.issuer: must be",
		"console: {oidc: {issuer: 'https://a.test'}}": `"client_id" and "client_secret" are required`,
		"console: {url: 'https://a.example:0'}\n":     "console.url: the port must be",
		"console: {url: 'https://a b.example'}\n":     "console.url: must be the URL",
		"console: {url: 'https://-a-.example'}\n":     "console.url: \"-a-.example\" is not a valid host name",
	} {
		_, err := ParseConfig("effectd.yaml", []byte(text))
		if err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%q: %v, want %q", text, err, wantErr)
		}
	}
	// All errors are reported together.
	_, err := ParseConfig("effectd.yaml", []byte("node: A\nreplicas: 9\nshutdown_budget: 5h\nspool_bytes: 3\n"))
	for _, key := range []string{"node", "replicas", "shutdown_budget", "spool_bytes"} {
		if err == nil || !strings.Contains(err.Error(), key+":") {
			t.Errorf("%v does not mention %s", err, key)
		}
	}
	if err := (Config{}).WithDefaults().Validate(); err != nil {
		t.Errorf("the defaults: %v", err)
	}
}

// The console URL is normalized to match the Origin header that browsers send.
func TestConsoleURLIsNormalized(t *testing.T) {
	for given, want := range map[string]string{
		"https://ledger.example.org":      "https://ledger.example.org",
		"https://Ledger.Example.org:443/": "https://ledger.example.org",
		"https://ledger.example.org:8443": "https://ledger.example.org:8443",
		"https://b\u00fccher.example":     "https://xn--bcher-kva.example",
		"http://localhost:9000":           "http://localhost:9000",
		"":                                "",
	} {
		c, err := ParseConfig("effectd.yaml", []byte("console: {url: \""+given+"\"}\n"))
		if err != nil || c.Console.URL != want {
			t.Errorf("%q: %q, %v; want %q", given, c.Console.URL, err, want)
		}
	}
}

func TestConfigFileMayBeMissing(t *testing.T) {
	h := initHome(t)
	if err := os.Remove(h.ConfigFile()); err != nil {
		t.Fatal(err)
	}
	if c, err := h.LoadConfig(); err != nil || !reflect.DeepEqual(c, Config{}.WithDefaults()) {
		t.Errorf("%+v %v", c, err)
	}
}

// The service profile limits the size of the log but not the number of records. The size limit is
// derived from the free disk space.
func TestServiceProfileDerivesLogLimitFromFreeSpace(t *testing.T) {
	for free, want := range map[int64]int64{0: gib, 3 * gib: gib, 100 * gib: 50 * gib, 1 << 60: tib} {
		c, err := ParseConfig("effectd.yaml", []byte(ServiceSettings(free)))
		if err != nil {
			t.Fatal(err)
		}
		if l := c.LedgerLimits(); l.Profile != ProfileService || l.EffectRecords != 0 || l.LiveBytes != 0 || l.RecordBytes != 64*kib || l.LogBytes != want {
			t.Errorf("with %d bytes free: %+v", free, l)
		}
	}
}

func TestBadQueueShareIsRefusedWithItsLine(t *testing.T) {
	for _, value := range []string{"0", "-1", "100000001", "99999999999999999999", "1.5", "20,000", "20k", "true", "[1]"} {
		_, err := ParseConfig("effectd.yaml", []byte("# comment\nqueued_per_principal: "+value+"\n"))
		if err == nil || !strings.Contains(err.Error(), "effectd.yaml:2:") {
			t.Errorf("error for %s = %v, want one that names line 2", value, err)
		}
	}
}
