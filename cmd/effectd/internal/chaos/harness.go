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
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	taskID   events.TaskID    = "chaos"
	producer events.Principal = "producer"
	operator events.Principal = "operator"
	auditor  events.Principal = "auditor"

	readyTimeout = time.Minute
	stopTimeout  = 30 * time.Second
	configYAML   = "replicas: 1\n"
)

// A harness contains the scratch ledger and its servers, proxies and clients.
type harness struct {
	opts     Options
	contract *operation.Contract // the original contract, before it is rewritten to use the gateway
	data     string
	keyFile  string

	service *payments.Service // the built-in service; nil if a custom contract is used
	server  *server.Server
	trap    trap
	proxy   *natsProxy
	gateway *gateway
	stderr  *os.File    // receives the nodes' stderr
	node    *child.Node // nil while no node is running

	producer, operator *client.Client
}

// open sets up the harness in an empty directory. The caller must call close even if open fails.
func (hn *harness) open(ctx context.Context, dir string) error {
	hn.data = filepath.Join(dir, "data")
	err := hn.loadContract()
	if err != nil {
		return err
	}
	s, err := renderRequestSpec(hn.contract, hn.opts.Payload, hn.opts.Precondition)
	if err != nil {
		return err
	}
	if hn.gateway, err = openGateway(s, &hn.trap); err != nil {
		return err
	}
	if err := hn.initLedger(ctx, dir); err != nil {
		return err
	}
	if err := hn.installContract(s); err != nil {
		return err
	}
	if hn.stderr, err = os.Create(filepath.Join(dir, "nodes.log")); err != nil {
		return err
	}
	if err := hn.startNode(ctx); err != nil {
		return err
	}
	return hn.connectUsers(ctx, s)
}

// loadContract compiles the contract under test. If no custom contract was given, it starts the
// built-in service and uses that service's contract.
func (hn *harness) loadContract() (err error) {
	if hn.opts.Contract == "" {
		if hn.service, err = payments.Open(builtInToken); err != nil {
			return err
		}
		hn.opts.Contract, hn.opts.File, hn.opts.Payload = payments.Contract(hn.service.URL), "charge.yaml", events.Raw(`{"account":"alice","amount":5}`)
	}
	hn.contract, err = operation.Compile(hn.opts.File, []byte(hn.opts.Contract))
	return err
}

const builtInToken = "chaos"

// initLedger creates the ledger on a NATS server that is configured with the ledger's keys.
func (hn *harness) initLedger(ctx context.Context, dir string) (err error) {
	init := embedded.InitOptions{Data: hn.data, NATSURL: "nats://127.0.0.1:1"}
	if _, err = embedded.Init(ctx, init); !errors.Is(err, site.ErrServer) {
		return errors.Join(errors.New("expected init to fail because no NATS server is running, but got a different result"), err)
	}
	h, err := home.OpenBegun(hn.data)
	if err != nil {
		return err
	}
	if hn.keyFile, err = h.LedgerKeyFile(); err != nil {
		return err
	}
	if err := hn.openServer(h, filepath.Join(dir, "nats")); err != nil {
		return err
	}
	if err := os.WriteFile(h.ConfigFile(), []byte(configYAML), 0o600); err != nil {
		return err
	}
	init.NATSURL = hn.server.ClientURL()
	if _, err := embedded.Init(ctx, init); err != nil {
		return err
	}
	hn.proxy, err = openNATSProxy(hn.server.Addr().String(), &hn.trap)
	return err
}

// openServer runs the NATS server in this process, so that it outlives the nodes.
func (hn *harness) openServer(h *home.Home, store string) error {
	text, err := h.ServerConfig(hn.keyFile, store)
	if err != nil {
		return err
	}
	o := &server.Options{}
	if err := o.ProcessConfigString(text); err != nil {
		return err
	}
	o.Host, o.Port, o.NoSigs, o.NoLog = "127.0.0.1", server.RANDOM_PORT, true, true
	if hn.server, err = server.NewServer(o); err != nil {
		return err
	}
	hn.server.Start()
	if !hn.server.ReadyForConnections(readyTimeout) {
		return errors.New("the NATS server is not ready")
	}
	return nil
}

// installContract writes the contract, rewritten to use the gateway, and its secrets to the
// ledger's data directory.
func (hn *harness) installContract(s requestSpec) error {
	text, err := routeThroughGateway(hn.opts.Contract, s, hn.opts.Payload, hn.opts.Precondition, hn.gateway.address())
	if err != nil {
		return err
	}
	h, err := home.Open(hn.data, "")
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(h.OperationsDir(), 0o700), os.MkdirAll(h.SecretsDir(), 0o700)); err != nil {
		return err
	}
	for _, name := range hn.contract.OutgoingSecrets() {
		value, err := hn.readSecret(name)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(h.SecretsDir(), name), value, 0o600); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(h.OperationsDir(), string(hn.contract.Name)+".yaml"), []byte(text), 0o600)
}

// readSecret reads one of the contract's secrets in the same way as a node does.
func (hn *harness) readSecret(name string) ([]byte, error) {
	if hn.service != nil {
		return []byte(builtInToken), nil
	}
	value, err := home.Secret(hn.opts.Secrets, name)
	if err != nil && hn.opts.Secrets == "" {
		return nil, fmt.Errorf("secret %s is not set in the environment, and no secrets directory was specified", name)
	}
	return []byte(value), err
}

// startNode starts a node in a child process, connected to the NATS server through the proxy.
func (hn *harness) startNode(ctx context.Context) (err error) {
	hn.node, err = child.Serve(ctx, hn.opts.Program, hn.stderr, "--data", hn.data, "--nats", "nats://"+hn.proxy.address(), "--nkey", hn.keyFile)
	return err
}

// connectUsers connects a producer and an operator directly to the NATS server, and opens the task.
func (hn *harness) connectUsers(ctx context.Context, s requestSpec) (err error) {
	if hn.producer, err = hn.dial(producer); err != nil {
		return err
	}
	if hn.operator, err = hn.dial(operator); err != nil {
		return err
	}
	budgets := events.Amounts{}
	for unit, amount := range s.bound {
		budgets[unit] = min(events.MaxAmount/maxEffects, amount) * maxEffects
	}
	_, err = hn.operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: taskID, Budgets: budgets, Holders: []events.Actor{events.ActorOf(home.DefaultTenant, producer)},
		ExpiresAt: events.InstantOf(time.Now().Add(24 * time.Hour)).String()})
	return err
}

// dial connects as one of the users that were created with the ledger.
func (hn *harness) dial(who events.Principal) (*client.Client, error) {
	return client.Dial(hn.server.ClientURL(), filepath.Join(hn.data, "keys", string(who)+".nk"), home.DefaultTenant, who)
}

// close releases all resources of the harness.
func (hn *harness) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	var err error
	hn.trap.release()
	for _, c := range []*client.Client{hn.producer, hn.operator} {
		if c != nil {
			c.Close()
		}
	}
	if hn.node != nil {
		err = hn.node.Stop(ctx)
	}
	if hn.proxy != nil {
		hn.proxy.close()
	}
	if hn.gateway != nil {
		hn.gateway.close()
	}
	if hn.service != nil {
		err = errors.Join(err, hn.service.Close(ctx))
	}
	if hn.stderr != nil {
		err = errors.Join(err, hn.stderr.Close())
	}
	if hn.server != nil {
		hn.server.Shutdown()
		hn.server.WaitForShutdown()
	}
	return err
}
