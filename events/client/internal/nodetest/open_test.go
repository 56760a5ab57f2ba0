package nodetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// When Open fails, the error explains what went wrong and how to fix it.
func TestOpenErrorsExplainCauseAndFix(t *testing.T) {
	nobody := fmt.Sprintf("nats://127.0.0.1:%d", porttest.Free(t))
	key := filepath.Join(dataDir, "keys", "producer.nk")
	stopped := filepath.Join(t.TempDir(), "data")
	if _, err := embedded.Init(t.Context(), embedded.InitOptions{Data: stopped}); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		config   client.Config
		is       error
		wantText string
	}{
		"nothing":               {client.Config{}, nil, "set Config.User"},
		"no ledger":             {client.Config{User: "agent"}, nil, "set Config.Data, or set both Config.URL and Config.KeyFile"},
		"no server":             {client.Config{URL: nobody, KeyFile: key}, client.ErrUnreachable, "effectd serve"},
		"no key file":           {client.Config{URL: nobody, KeyFile: key + "x"}, nil, "producer.nkx"},
		"no node":               {client.Config{Data: stopped, User: "producer"}, client.ErrUnreachable, "effectd serve"},
		"no directory":          {client.Config{Data: stopped + "x", User: "producer"}, client.ErrUnreachable, "effectd serve"},
		"no such user":          {client.Config{Data: dataDir, User: "nobody"}, nil, "effectd user list"},
		"no such tenant":        {client.Config{Data: dataDir, User: "other/producer"}, nil, "other/producer"},
		"invalid user name":     {client.Config{Data: dataDir, User: "Pro Ducer"}, nil, "a-z"},
		"key of another ledger": {client.Config{Data: dataDir, User: "producer", KeyFile: filepath.Join(stopped, "keys/producer.nk")}, client.ErrDenied, ""},
		"not a key file":        {client.Config{Data: dataDir, User: "producer", KeyFile: filepath.Join(dataDir, "policy.cedar")}, nil, ""},
	} {
		got, err := client.Open(t.Context(), c.config)
		if err == nil {
			got.Close()
		}
		if err == nil || c.is != nil && !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Given only the data directory of a node that uses TLS, Open finds the node's URL, its certificate
// and the user's key.
func TestOpenReadsSettingsFromDataDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := createLedger(t.Context(), dir, paymentService); err != nil {
		t.Fatal(err)
	}
	certtest.New(t).Issue(t, dir, "ledger.test", time.Now().Add(time.Hour))
	if err := os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte("tls: {cert: server.pem, key: server.key}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, tenant := range []events.Tenant{"main", "other"} {
		if _, _, err := h.AddUser(home.NewUser{Tenant: tenant, Principal: "agent", Role: events.RoleProducer}); err != nil {
			t.Fatal(err)
		}
	}
	copied := filepath.Join(t.TempDir(), "copy")
	// Copy the directory before starting the node, because a running node creates and removes
	// files.
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	node, err := embedded.Start(t.Context(), embedded.Options{Data: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := node.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	for _, user := range []string{"agent", "main/agent", "other/agent", "producer"} {
		c, err := client.Open(t.Context(), client.Config{Data: dir, User: user})
		if err != nil {
			t.Errorf("%s: %v", user, err)
			continue
		}
		defer c.Close()
		// This ledger does not have the task, so a refusal shows that the request reached the node.
		r, err := c.Do(testContext(t), newPaymentRequest("x", 1))
		if s := requireResultType[client.Refused](t, r, err); s.Code != wire.UnknownTask || !s.Again {
			t.Errorf("%s: %v", user, s)
		}
	}
	address, err := os.ReadFile(filepath.Join(dir, "node.json"))
	if err == nil {
		err = os.WriteFile(filepath.Join(copied, "node.json"), address, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Open(t.Context(), client.Config{Data: copied, User: "agent"}); !errors.Is(err, client.ErrUnreachable) || !strings.Contains(err.Error(), "copy") {
		t.Errorf("a copy of the directory: %v", err)
	}
}

// Do returns ErrDenied if the client uses the producer's key but claims to be another user, or if
// the user's role is not allowed to submit effects.
func TestDoReturnsErrDeniedForUnauthorizedUser(t *testing.T) {
	for name, config := range map[string]client.Config{
		"another name": {Data: dataDir, User: "operator", KeyFile: filepath.Join(dataDir, "keys", "producer.nk")},
		"another role": {Data: dataDir, User: "auditor"},
	} {
		c, err := client.Open(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if r, err := c.Do(testContext(t), newPaymentRequest("denied", 1)); !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnreachable) {
			t.Errorf("%s: %v, %v", name, r, err)
		}
	}
}

// If the node has stopped, Do returns an error that explains the cause and correctly reports that
// the call had no effect.
func TestDoReportsNoEffectWhenNodeIsStopped(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	if err := createLedger(t.Context(), dir, paymentService); err != nil {
		t.Fatal(err)
	}
	node, err := embedded.Start(t.Context(), embedded.Options{Data: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.Open(t.Context(), client.Config{Data: dir, User: "producer"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := node.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	patient := testContext(t)
	// Wait for the client to notice the disconnect. If it sent the request before then, it would
	// have to assume that the request may have been processed.
	for c.Conn().IsConnected() {
		select {
		case <-time.After(time.Millisecond):
		case <-patient.Done():
			t.Fatal("the connection outlives its server")
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err = c.Do(ctx, newPaymentRequest("gone", 1))
	if !errors.Is(err, client.ErrUnreachable) || errors.Is(err, client.ErrNoAnswer) || !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	for _, words := range []string{"not connected to the NATS server", "had no effect", `step "gone"`} {
		if !strings.Contains(err.Error(), words) {
			t.Errorf("the error does not contain %q: %v", words, err)
		}
	}
	if _, err := c.Status(t.Context()); strings.Contains(err.Error(), "buffer") {
		t.Error(err)
	}
	c.Close()
	if _, err := c.Do(testContext(t), newPaymentRequest("gone", 1)); err == nil || !strings.Contains(err.Error(), "closed") {
		t.Error(err)
	}
}
