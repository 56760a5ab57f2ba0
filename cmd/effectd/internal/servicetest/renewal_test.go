//go:build system || soak

package servicetest

import (
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A tokenAgent renews the secret PAYMENTS_KEY, as Vault's agent or the kubelet would.
type tokenAgent struct {
	t      *testing.T
	dir    string
	mu     sync.Mutex
	newest atomic.Int64
}

const renewedTokenPrefix = "renewed-token-"

func formatRenewedToken(number int64) string {
	return fmt.Sprintf("%s%012d", renewedTokenPrefix, number)
}

// renew replaces the token, and returns the new one's number. It takes turns between the ways in
// which programs do that.
func (a *tokenAgent) renew() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	number := a.newest.Add(1)
	token, file, next := []byte(formatRenewedToken(number)+"\n"), filepath.Join(a.dir, "PAYMENTS_KEY"), filepath.Join(a.dir, ".next")
	volume := func(number int64) string { return filepath.Join(a.dir, fmt.Sprint("..", number)) }
	var err error
	switch number % 5 {
	case 0: // rename
		err = errors.Join(os.WriteFile(next, token, 0o600), os.Rename(next, file))
	case 1: // truncate, and write in two halves
		var f *os.File
		if f, err = os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err == nil {
			for half := range slices.Chunk(token, len(token)/2+1) {
				time.Sleep(10 * time.Millisecond)
				f.Write(half)
			}
			err = f.Close()
		}
	case 2: // remove, and create again
		err = errors.Join(os.Remove(file), os.WriteFile(file, token, 0o600))
	default: // swap a link to a directory, and remove the old directory
		err = errors.Join(os.Mkdir(volume(number), 0o700), os.WriteFile(volume(number)+"/token", token, 0o600),
			os.Symlink(volume(number), next), os.Rename(next, filepath.Join(a.dir, "..data")), os.RemoveAll(volume(number-1)),
			os.Symlink("..data/token", next), os.Rename(next, file))
	}
	if err != nil {
		a.t.Error(err)
	}
	return number
}

// Tokens are renewed while payments lose their responses. Every payment is sent once, and is
// reconciled with a later token.
func TestRenewedTokenKeepsReconciliationWorking(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	payments, interval := tiertest.Pick(10, 10, 200), tiertest.Pick(100*time.Millisecond, 100*time.Millisecond, 2*time.Second)
	agent, service := &tokenAgent{t: t}, &cardService{}
	var oldest atomic.Int64 // tokens before this one have expired
	var losesResponses atomic.Bool
	relay := newRelay(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		number, _ := strconv.ParseInt(strings.TrimPrefix(token, renewedTokenPrefix), 10, 64)
		switch {
		case token != formatRenewedToken(number) || number < oldest.Load():
			t.Errorf("the service got the token %q, want a whole one from number %d on", token, oldest.Load())
			w.WriteHeader(http.StatusUnauthorized)
		case strings.Contains(r.URL.Path, "echo"):
			http.Error(w, formatRenewedToken(oldest.Load()-1)+" was replaced by "+token, http.StatusForbidden)
		case r.Method == http.MethodPost && losesResponses.Load():
			service.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			service.ServeHTTP(w, r)
		}
	}), nil)
	contract := editContract(t, disableAutoReconcile(readSingleAttemptContract(t, "card-payment")), cardServiceURL, relay.url,
		"# idempotency:", "idempotency:", "# resubmit_same_key:", "resubmit_same_key:") + "\ncredential_identity: shop\n"
	n := startNode(t, map[string]string{"PAYMENTS_KEY": formatRenewedToken(0)}, contract,
		editContract(t, contract, "name: card-payment", "name: echo", "/v1/charges", "/echo"),
		editContract(t, contract, "name: card-payment", "name: conclusive", "not_found_is_conclusive: false", "not_found_is_conclusive: true\n  settling_window: 1ms"),
		editContract(t, contract, "name: card-payment", "name: approved"))
	t.Cleanup(func() { n.wantNotStored(renewedTokenPrefix) })
	agent.dir = filepath.Join(n.dir, "secrets")
	expire := func() { oldest.Store(agent.renew()) }

	losesResponses.Store(true)
	done := make(chan struct{})
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for ticks := time.Tick(interval); ; {
			select {
			case <-ticks:
				agent.renew()
			case <-done:
				return
			}
		}
	})
	stopRenewals := sync.OnceFunc(func() { close(done); renewals.Wait() })
	defer stopRenewals()
	var unknown []effect
	for range payments {
		unknown = append(unknown, n.submit("card-payment", `{"customer":"erin","amount":5}`).wantResponseLost())
	}
	expire()
	for _, e := range unknown {
		n.reconcile(e).wantSummary("completed")
	}
	stopRenewals()
	if writes, _ := relay.counts(); writes != payments || service.chargeCount() != payments {
		t.Errorf("%d requests and %d charges, want %d of each", writes, service.chargeCount(), payments)
	}
	losesResponses.Store(false)

	relay.injectFault(loseRequest)
	e := n.submit("conclusive", cardPayload).wantResponseLost()
	expire()
	n.reconcile(e).wantSummary("no_effect")

	relay.injectFault(loseRequest)
	e = n.submit("card-payment", cardPayload).wantResponseLost()
	relay.resetWriteCount(string(e.IdempotencyKey))
	expire()
	n.runEffectCommand("reconcile", string(e.EffectID), "--method", "resubmit_same_key").wantSummary("completed")

	expire()
	kept := n.mustRun("response", string(n.submit("echo", cardPayload).wantSummary("no_effect").EffectID))
	if want := "[secret PAYMENTS_KEY] was replaced by [secret PAYMENTS_KEY]"; !strings.Contains(kept, want) {
		t.Errorf("the kept response is %s, want %q", kept, want)
	}

	// The permit that an approval issues outlives the token.
	writeFile(t, n.dir, "policy.cedar", string(must(os.ReadFile(n.dir+"/policy.cedar"))(t))+strings.ReplaceAll(approvalPolicy, "write_file", "approved"))
	n.mustRun("policy", "apply")
	e = n.submitStep("approved", "approved", cardPayload, "--wait", "none")
	n.mustRun("pause", "--operation", "approved", "--reason", "test")
	n.mustRun("approve", string(e.EffectID), "--yes")
	expire()
	n.mustRun("resume", "--operation", "approved")
	n.awaitSummary(e, "completed")
}

// An operation and the backup exchange tokens from oidc-provider at MinIO's STS.
func TestWebIdentityAtMinIO(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	provider := startOAuth(t)
	issueToken := func() string {
		return decode[struct {
			Token string `json:"access_token"`
		}](t, provider.call(t, 200, "POST", "/token", "grant_type=client_credentials&resource=urn:minio")).Token
	}
	store := startMinIO(t, "MINIO_IDENTITY_OPENID_CONFIG_URL="+provider.base+"/.well-known/openid-configuration",
		"MINIO_IDENTITY_OPENID_CLIENT_ID=billing", "MINIO_IDENTITY_OPENID_ROLE_POLICY=readwrite")
	clientHash := sha1.Sum([]byte("billing")) // MinIO names the role after the client
	role := "arn:minio:iam:::role/" + base64.RawURLEncoding.EncodeToString(clientHash[:])
	eventually(t, "MinIO's STS to start", func() bool {
		got, err := apiClient{base: store.base}.sendRequest("POST", "/", "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn="+role+
			"&WebIdentityToken="+issueToken(), "Content-Type", "application/x-www-form-urlencoded")
		return err == nil && got.status == http.StatusOK
	})
	var exchanges atomic.Int32
	forward := testkit.NewForwarder(t, store.base, nil)
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		exchanges.Add(1)
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(sts.Close)
	relay := newRelay(t, forward, nil)
	withKeys := disableAutoReconcile(editContract(t, readBundledContract(t, "s3-put"), s3BucketURL, relay.url+"/private"))
	withRole := accessKeysPattern.ReplaceAllString(withKeys, fmt.Sprintf("role_arn: %q${1}web_identity_token: TOKEN${1}sts_url: %q", role, sts.URL))
	withRole = editContract(t, withRole, "[S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY]", "[TOKEN]")
	n := newNode(t, map[string]string{"TOKEN": "not.a.token"}, withRole,
		editContract(t, withKeys, "name: s3-put", "name: borrower", "S3_", "AWS_", "keep_trying: true\n", ""))
	writeFile(t, n.dir, "effectd.yaml", "backup: s3://private/backup\nbackup_every: 10ms\n")
	environment := []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + store.base}
	n.env = append(slices.Clone(environment), "AWS_ROLE_ARN="+role, "AWS_WEB_IDENTITY_TOKEN_FILE="+writeFile(t, t.TempDir(), "token", issueToken()))
	kill := n.serve()
	n.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "1h", "--budget", "objects=1000")
	eventually(t, "the backup to be written", func() bool { return len(listObjects(t, store, "backup/")) > 0 })

	// The backup holds valid credentials for the same role, but the operation does not use them.
	// The effect stays unclaimed, and its permit is still valid once the token has been replaced.
	waiting := n.submitStep("waiting", "s3-put", `{"key":"a","content":"x"}`)
	eventually(t, "a second attempt to exchange the invalid token", func() bool { return exchanges.Load() > 1 })
	n.runEffectCommand("get", string(waiting.EffectID)).wantSummary("admitted")
	n.setSecret("TOKEN", issueToken())
	n.awaitSummary(waiting, "completed")
	exchanges.Store(0)
	relay.injectFault(loseResponse)
	lost := n.submit("s3-put", `{"key":"b","content":"x"}`).wantResponseLost()
	n.setSecret("TOKEN", issueToken())
	n.submit("s3-put", `{"key":"c","content":"x"}`).wantSummary("completed")
	if got := exchanges.Load(); got != 0 {
		t.Errorf("the operation made %d more exchanges, want it to use the cached credentials", got)
	}

	// The first token is gone after a restart, and the backup now has access keys.
	kill()
	n.env = append(environment, "AWS_ACCESS_KEY_ID="+s3Secrets["S3_ACCESS_KEY_ID"], "AWS_SECRET_ACCESS_KEY="+s3Secrets["S3_SECRET_ACCESS_KEY"])
	n.serve()
	n.reconcile(lost).wantSummary("completed")
	if e := n.submit("borrower", `{"key":"d","content":"x"}`).wantSummary("no_effect"); e.Reason != "unsendable" {
		t.Errorf("an operation that names the backup's variables ended as %s, want unsendable", e.text)
	}
	n.wantNotStored("eyJhbGciOi") // the start of every JWT, including MinIO's session tokens
	n.mustRun("verify")
}

var accessKeysPattern = regexp.MustCompile(`access_key_id: \w+(,?\s+)secret_access_key: \w+`)
