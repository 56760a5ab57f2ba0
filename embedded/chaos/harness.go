package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	taskID   events.TaskID    = "chaos"
	producer events.Principal = "producer"
	operator events.Principal = "operator"

	readyTimeout = time.Minute
	stopTimeout  = 30 * time.Second
	settings     = "replicas: 1\n"
)

// A harness contains the scratch ledger and its servers, proxies and clients.
type harness struct {
	opts     Options
	contract *operation.Contract // the original contract, before rewriting
	data     string
	keyFile  string

	service *payments.Service // nil with a custom contract
	server  *server.Server
	trap    trap
	proxy   *natsProxy
	gateway *gateway
	stderr  *os.File    // receives the nodes' stderr
	node    *child.Node // nil while no node is running

	producer, operator *client.Client
}

// open sets up the harness in an empty directory. The caller must call close even if open fails.
func (w *harness) open(ctx context.Context, dir string) error {
	w.data = filepath.Join(dir, "data")
	err := w.loadContract()
	if err != nil {
		return err
	}
	s, err := renderSend(w.contract, w.opts.Payload, w.opts.Precondition)
	if err != nil {
		return err
	}
	if w.gateway, err = openGateway(s, &w.trap); err != nil {
		return err
	}
	if err := w.initLedger(ctx, dir); err != nil {
		return err
	}
	if err := w.configure(s); err != nil {
		return err
	}
	if w.stderr, err = os.Create(filepath.Join(dir, "nodes.log")); err != nil {
		return err
	}
	if err := w.start(ctx); err != nil {
		return err
	}
	return w.connectUsers(ctx, s)
}

// loadContract compiles the contract. Without a custom contract, it first starts the built-in
// service.
func (w *harness) loadContract() (err error) {
	if w.opts.Contract == "" {
		if w.service, err = payments.Open(builtInToken); err != nil {
			return err
		}
		w.opts.Contract, w.opts.File, w.opts.Payload = payments.Contract(w.service.URL), "charge.yaml", events.Raw(`{"account":"alice","amount":5}`)
	}
	w.contract, err = operation.Compile(w.opts.File, []byte(w.opts.Contract))
	return err
}

const builtInToken = "chaos"

// initLedger creates the ledger on a NATS server that is configured with the ledger's keys.
func (w *harness) initLedger(ctx context.Context, dir string) (err error) {
	init := embedded.InitOptions{Data: w.data, NATSURL: "nats://127.0.0.1:1"}
	if _, err = embedded.Init(ctx, init); !errors.Is(err, embedded.ErrServer) {
		return errors.Join(errors.New("init without a NATS server did not fail as expected"), err)
	}
	h, err := home.OpenBegun(w.data)
	if err != nil {
		return err
	}
	if w.keyFile, err = h.LedgerKeyFile(); err != nil {
		return err
	}
	if err := w.openServer(h, filepath.Join(dir, "nats")); err != nil {
		return err
	}
	if err := os.WriteFile(h.ConfigFile(), []byte(settings), 0o600); err != nil {
		return err
	}
	init.NATSURL = w.server.ClientURL()
	if _, err := embedded.Init(ctx, init); err != nil {
		return err
	}
	w.proxy, err = openNATSProxy(w.server.Addr().String(), &w.trap)
	return err
}

// openServer runs the NATS server in this process, so that it outlives the nodes.
func (w *harness) openServer(h *home.Home, store string) error {
	text, err := h.ServerConfig(w.keyFile, store)
	if err != nil {
		return err
	}
	o := &server.Options{}
	if err := o.ProcessConfigString(text); err != nil {
		return err
	}
	o.Host, o.Port, o.NoSigs, o.NoLog = "127.0.0.1", server.RANDOM_PORT, true, true
	if w.server, err = server.NewServer(o); err != nil {
		return err
	}
	w.server.Start()
	if !w.server.ReadyForConnections(readyTimeout) {
		return errors.New("the NATS server is not ready")
	}
	return nil
}

// configure writes the rewritten contract and its secrets.
func (w *harness) configure(s send) error {
	text, err := routeThroughGateway(w.opts.Contract, s, w.opts.Payload, w.opts.Precondition, w.gateway.address())
	if err != nil {
		return err
	}
	h, err := home.Open(w.data, "")
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(h.OperationsDir(), 0o700), os.MkdirAll(h.SecretsDir(), 0o700)); err != nil {
		return err
	}
	for _, name := range w.contract.OutgoingSecrets() {
		value, err := w.secret(name)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(h.SecretsDir(), name), value, 0o600); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(h.OperationsDir(), string(w.contract.Name)+".yaml"), []byte(text), 0o600)
}

// secret reads one of the contract's secrets in the same way as a node does.
func (w *harness) secret(name string) ([]byte, error) {
	if w.service != nil {
		return []byte(builtInToken), nil
	}
	value, err := home.Secret(w.opts.Secrets, name)
	if err != nil && w.opts.Secrets == "" {
		return nil, fmt.Errorf("secret %s is not set in the environment, and no secrets directory was specified", name)
	}
	return []byte(value), err
}

// start starts a node.
func (w *harness) start(ctx context.Context) (err error) {
	w.node, err = child.Serve(ctx, w.opts.Program, w.stderr, "--data", w.data, "--nats", "nats://"+w.proxy.address(), "--nkey", w.keyFile)
	return err
}

// connectUsers connects a producer and an operator directly to the NATS server, and opens the task.
func (w *harness) connectUsers(ctx context.Context, s send) (err error) {
	dial := func(who events.Principal) (*client.Client, error) {
		return client.Dial(w.server.ClientURL(), w.userKey(who), home.DefaultTenant, who)
	}
	if w.producer, err = dial(producer); err != nil {
		return err
	}
	if w.operator, err = dial(operator); err != nil {
		return err
	}
	budgets := events.Amounts{}
	for unit, amount := range s.bound {
		budgets[unit] = min(events.MaxAmount/maxEffects, amount) * maxEffects
	}
	_, err = w.operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: taskID, Budgets: budgets, Holders: []events.Actor{events.ActorOf(home.DefaultTenant, producer)},
		ExpiresAt: events.InstantOf(time.Now().Add(24 * time.Hour)).String()})
	return err
}

// userKey returns the seed file path for one of the initial users.
func (w *harness) userKey(who events.Principal) string {
	return filepath.Join(w.data, "keys", string(who)+".nk")
}

// close releases all resources of the harness.
func (w *harness) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	var err error
	w.trap.release()
	for _, c := range []*client.Client{w.producer, w.operator} {
		if c != nil {
			c.Close()
		}
	}
	if w.node != nil {
		err = w.node.Stop(ctx)
	}
	if w.proxy != nil {
		w.proxy.close()
	}
	if w.gateway != nil {
		w.gateway.close()
	}
	if w.service != nil {
		err = errors.Join(err, w.service.Close(ctx))
	}
	if w.stderr != nil {
		err = errors.Join(err, w.stderr.Close())
	}
	if w.server != nil {
		w.server.Shutdown()
		w.server.WaitForShutdown()
	}
	return err
}
