package e2e

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/miniotest"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

const oneDay = 24 * time.Hour

// An agingSite is a server that is set up as in once-production.md, with an archive and small
// stores. All its processes share a wall clock that the test moves forward while the node is stopped,
// so credentials have their real lifetimes, and no step of a test races with an expiry.
type agingSite struct {
	*testing.T
	program string // the effectd binary
	dir     string // the working directory, with the clone in shop/ and the certificates in tls/
	data    string // the data directory, relative to dir
	env     []string
	api     string // the address of the HTTP API

	backup, archive string
	backupEvery     time.Duration
	archiveKeep     time.Duration
	payloadBytes    string
	limitSettings   string
	settings        string // further lines of effectd.yaml
	node            *backgroundCmd
	server          []string // the flags of the external server, if the ledger has one

	elapsed    atomic.Int64 // the offset of the clock, as a time.Duration
	storeClock *wallClock   // MinIO's, or nil
	storeURL   string
	authority  tls.Certificate

	service    *testkit.Service // its record is the oracle
	serviceURL string           // the service behind mutual TLS
	receiver   *testkit.Service // gets the notifications
}

const agingRules = "shop/effectd-data"

const agingMailContract = `
name: mail
version: 1
input: {type: object, required: [to, text], additionalProperties: false, properties: {to: {type: string}, text: {type: string}}}
resource: mailbox/${payload.to}
exposes: [to]
payload: protected
timeout: 5m
secrets: [MAIL_CA, MAIL_CERT, MAIL_KEY]
credential_identity: mail-production
adapter: {kind: http, method: POST, url: URL/mails, tls: {ca: MAIL_CA, cert: MAIL_CERT, key: MAIL_KEY}}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h}
return_response: true
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed, result: response.json.receipt}]
`

const agingRefundContract = "name: refund\nversion: 1\nadapter: {kind: caller}\npayload: protected\ntimeout: 5m\n"

// newAgingSite prepares the files of a site whose backup and archive are directories.
func newAgingSite(t *testing.T, program string) *agingSite {
	s := &agingSite{T: t, program: program, dir: t.TempDir(), data: "ledger", api: fmt.Sprint("127.0.0.1:", porttest.Free(t)),
		backup: t.TempDir(), archive: t.TempDir(), backupEvery: 200 * time.Millisecond,
		payloadBytes: "1MiB", limitSettings: "log_bytes: 4MiB", receiver: testkit.StartService(t, nil)}
	s.env = []string{"EFFECTD_ROOT_KEY_FILE=" + s.write("root.key", rand.Text()+rand.Text())}
	s.authority = s.issue(&x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, 3650*oneDay)
	authority, _ := s.encodePEM(s.authority)
	s.write("tls/ca.pem", authority)
	s.write(agingRules+"/secrets/MAIL_CA", authority)
	s.startService()

	s.must("init", "--data", "development")
	s.write(agingRules+"/policy.cedar", readFile(t, s.path("development/policy.cedar")))
	s.write(agingRules+"/operations/mail.yaml", strings.ReplaceAll(agingMailContract, "URL", s.serviceURL))
	s.write(agingRules+"/operations/refund.yaml", agingRefundContract)
	return s
}

// useMinIO moves the backup and the archive to a MinIO server. Call it before the first start.
func (s *agingSite) useMinIO() {
	program, err := filepath.Abs(filepath.Join(repoDir, "bin/services/conda/bin/minio"))
	skipUnless(s.T, err == nil && exists(program), "MinIO")
	address := fmt.Sprint("127.0.0.1:", porttest.Free(s.T))
	s.check(os.MkdirAll(s.path("minio/private"), 0o700)) // the bucket
	cmd := exec.Command(program, "server", "--address", address, "minio")
	cmd.Dir, cmd.Env = s.dir, append(miniotest.ServerEnv(), "HOME="+s.dir)
	s.storeClock = s.start(cmd)
	s.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	eventually(s.T, "MinIO is ready", func() bool {
		response, err := http.Get("http://" + address + "/minio/health/cluster")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	s.storeURL = "http://" + address
	s.env = append(s.env, miniotest.ClientEnv(s.storeURL)...)
	s.backup, s.archive = "s3://private/backup", "s3://private/archive"
}

// startService starts a service that answers with a receipt for the idempotency key.
func (s *agingSite) startService() {
	s.service = testkit.StartService(s.T, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"receipt":%q,"padding":%q}`, receiptFor(r.Header.Get("Idempotency-Key")), strings.Repeat("x", 16<<10))
	})
	front := httptest.NewUnstartedServer(s.service.Config.Handler)
	front.TLS = &tls.Config{Certificates: []tls.Certificate{s.issueLeaf(365 * oneDay)}, Time: s.now,
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: s.clientTLS().RootCAs}
	front.StartTLS()
	s.Cleanup(front.Close)
	s.serviceURL = front.URL
}

func receiptFor(idempotencyKey string) string { return "receipt-" + idempotencyKey }

func (s *agingSite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *agingSite) path(name string) string { return filepath.Join(s.dir, name) }

// write replaces a file atomically, and returns its path.
func (s *agingSite) write(name, text string) string {
	s.Helper()
	file := s.path(name)
	s.check(os.MkdirAll(filepath.Dir(file), 0o700))
	s.check(os.Rename(writeFileInDir(s.T, s.dir, "new", text), file))
	return file
}

func (s *agingSite) now() time.Time { return time.Now().Add(time.Duration(s.elapsed.Load())) }

// pass moves the clock forward. The node must be stopped.
func (s *agingSite) pass(d time.Duration) {
	elapsed := time.Duration(s.elapsed.Add(int64(d)))
	if s.storeClock != nil {
		s.check(s.storeClock.setOffset(elapsed))
	}
}

// issue creates a certificate, which is self-signed if the site has no authority yet.
func (s *agingSite) issue(template *x509.Certificate, life time.Duration) tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	s.check(err)
	template.Subject = pkix.Name{CommonName: rand.Text()}
	template.NotBefore, template.NotAfter = s.now().Add(-time.Minute), s.now().Add(life)
	der, err := x509.CreateCertificate(rand.Reader, template, cmp.Or(s.authority.Leaf, template), key.Public(), cmp.Or[any](s.authority.PrivateKey, key))
	s.check(err)
	leaf, err := x509.ParseCertificate(der)
	s.check(err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func (s *agingSite) issueLeaf(life time.Duration) tls.Certificate {
	return s.issue(&x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}, life)
}

func (s *agingSite) encodePEM(c tls.Certificate) (cert, key string) {
	der, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	s.check(err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

// writeCertificate issues a certificate into two files.
func (s *agingSite) writeCertificate(certFile, keyFile string, life time.Duration) *x509.Certificate {
	issued := s.issueLeaf(life)
	cert, key := s.encodePEM(issued)
	s.write(certFile, cert)
	s.write(keyFile, key)
	return issued.Leaf
}

func (s *agingSite) clientTLS() *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(s.authority.Leaf)
	return &tls.Config{RootCAs: roots, Time: s.now}
}

// start starts a process on the site's clock.
func (s *agingSite) start(cmd *exec.Cmd) *wallClock {
	clock, err := startWithOffset(cmd, time.Duration(s.elapsed.Load()))
	if errors.Is(err, errCannotSetClock) {
		s.Skip(err)
	}
	s.check(err)
	return clock
}

// startNATS starts a server on the site's clock, and returns the flags that name it.
func (s *agingSite) startNATS(config string) (*backgroundCmd, []string) {
	port := fmt.Sprint(porttest.Free(s.T))
	cmd := exec.Command(requireNATSServer(s.T), "-c", s.write("nats.conf", config+longAuthTimeoutConfig), "-a", "127.0.0.1", "-p", port, "-l", "/dev/stdout")
	nats := startWithLauncher(s.T, cmd, "Server is ready", func(cmd *exec.Cmd) error {
		s.start(cmd)
		return nil
	})
	return nats, []string{"--nats", "nats://127.0.0.1:" + port, "--nkey", s.path(s.data + "/keys/ledger.nk")}
}

func (s *agingSite) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.program, args...)
	cmd.Dir, cmd.Env = s.dir, append([]string{"EFFECTD_DATA=" + s.data, "HOME=" + s.dir}, s.env...)
	return cmd
}

func (s *agingSite) run(args ...string) cmdResult {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	var out, errs strings.Builder
	cmd := s.command(ctx, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	s.start(cmd)
	_ = cmd.Wait() // the result has the exit code
	return cmdResult{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

func (s *agingSite) must(args ...string) cmdResult {
	s.Helper()
	return s.run(args...).want(s.T, 0)
}

func (s *agingSite) status() wire.Status {
	s.Helper()
	return decodeJSON[wire.Status](s.T, s.run("ledger", "status", "--json"))
}

// configureNode writes the settings, and returns the arguments of once-production.md's command.
func (s *agingSite) configureNode(payloadKeep time.Duration, flags ...string) []string {
	s.Helper()
	s.write(agingRules+"/effectd.yaml", fmt.Sprintf(`
tls: {cert: %s, key: %s}
backup: %s
limits: {%s}
archive: {dir: %q, keep: %s}
notify: {url: %q}
backup_every: %s
payload_keep: %s
payload_bytes: %s
request_bytes: 1MiB
queued_per_principal: 32
response_keep: 1s
response_bytes: 4MiB
feed_bytes: 1MiB
denial_bytes: 1MiB
spool_bytes: 1MiB
%s`, s.path("tls/server.pem"), s.path("tls/server.key"), s.backup, s.limitSettings, s.archive, s.archiveKeep,
		s.receiver.URL, s.backupEvery, payloadKeep, s.payloadBytes, s.settings))
	flags = slices.Concat(flags, s.server)
	if !slices.Contains(flags, "--nats") {
		flags = append([]string{"--listen", "127.0.0.1:0"}, flags...)
	}
	return append([]string{"serve", "--config", agingRules, "--api", s.api, "--console", "off", "--json"}, flags...)
}

// serve starts the node. It keeps payloads for the given time.
func (s *agingSite) serve(payloadKeep time.Duration, flags ...string) {
	s.Helper()
	cmd := s.command(s.Context(), s.configureNode(payloadKeep, flags...)...)
	node := startWithLauncher(s.T, cmd, "", func(cmd *exec.Cmd) error {
		s.start(cmd)
		return nil
	}).wantReady(s.T)
	s.node = node
	s.Cleanup(func() {
		if errs := node.errs.String(); s.Failed() && s.node == node {
			s.Logf("the last node's log ends with:\n%s", errs[max(0, len(errs)-4000):])
		}
	})
}
