package natsserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// gateService is the connection of the [consumerGate]. External servers do not have it.
const gateService Service = "consumers"

// gatePermissions lets the gate manage the feed's consumers and reply, but not write to a stream
// (invariant N6).
func gatePermissions() Permissions {
	p := Permissions{
		Publish: []string{"_R_.>", jetStreamAPI + "STREAM.INFO." + wire.FeedStream, consumerAPI + "NAMES." + wire.FeedStream,
			consumerAPI + "LIST." + wire.FeedStream},
		Subscribe: []string{relayPrefix + ">", serviceInbox(gateService) + ".>"},
	}
	for verb := range consumerVerbs {
		p.Publish = append(p.Publish, consumerAPI+verb+"."+wire.FeedStream+".*")
	}
	return p
}

const (
	gateTimeout = 30 * time.Second // for JetStream's replies to one request
	gateBacklog = 1024             // requests that can wait; further ones are dropped
)

// A consumerGate lets the auditors of one running server manage shared consumers of the feed, which
// JetStream's own permissions cannot restrict to pull consumers (invariant N4).
//
// It also maintains the routes: the subject mappings by which pulls and acknowledgements reach a
// shared consumer. Only names that pass [checkSharedName] get one, so even an outdated route cannot
// lead to a consumer of the node (invariant N9).
type consumerGate struct {
	accounts *auditorAccounts
	log      *slog.Logger
	opened   chan struct{}   // closed when the existing consumers have their routes
	running  context.Context // canceled by close
	cancel   context.CancelFunc
	serving  sync.WaitGroup

	js  jetstream.JetStream
	now func() time.Time
	// routed has the consumers with a route, and when each got it or was last changed. The server
	// forgets a consumer's activity at a reset or a restart.
	routed map[string]time.Time
}

func newConsumerGate(s *server.Server, log *slog.Logger) (*consumerGate, error) {
	accounts, err := newAuditorAccounts(s)
	if err != nil {
		return nil, err
	}
	g := &consumerGate{accounts: accounts, log: log, opened: make(chan struct{}), now: time.Now, routed: map[string]time.Time{}}
	g.running, g.cancel = context.WithCancel(context.Background())
	return g, nil
}

// open serves requests on nc, which it closes when the gate is closed.
func (g *consumerGate) open(ctx context.Context, nc *nats.Conn) error {
	requests := make(chan *nats.Msg, gateBacklog)
	js, err := jetstream.New(nc)
	if err == nil {
		_, err = nc.ChanSubscribe(relayPrefix+">", requests)
	}
	if err == nil {
		err = nc.FlushWithContext(ctx)
	}
	if err != nil {
		nc.Close()
		return fmt.Errorf("serve the auditors' consumers: %w", err)
	}
	g.js = js
	// A damaged feed must not keep the ledger from starting.
	if err := g.routeExisting(ctx); err != nil {
		g.log.Warn("cannot list the feed's consumers; those that auditors created are unreachable until one is created or updated", "error", err)
	}
	close(g.opened)
	g.serving.Go(func() {
		defer nc.Close()
		for {
			select {
			case m := <-requests: // one at a time, so that the count of consumers stays true
				_ = m.Respond(g.answer(m)) // the auditor may not want a reply
			case <-g.running.Done():
				return
			}
		}
	})
	return nil
}

func (g *consumerGate) close() {
	g.cancel()
	g.serving.Wait()
}

// accountOf returns an auditor's account. It waits for the gate to open, so that a client that
// reconnects after a restart finds its consumer.
func (g *consumerGate) accountOf(u events.User) (*server.Account, error) {
	select {
	case <-g.opened:
	case <-g.running.Done(): // the client must not conclude that its key was rejected
	}
	return g.accounts.accountOf(u)
}

// answer returns JetStream's reply to a request, or a refusal in the same format.
func (g *consumerGate) answer(m *nats.Msg) []byte {
	for verb, replyType := range consumerVerbs {
		target, isVerb := strings.CutPrefix(m.Subject, relayPrefix+consumerAPI+verb+".")
		if !isVerb {
			continue
		}
		var reply []byte
		r, refusal := parseConsumerRequest(verb, target, m.Data)
		if refusal == nil {
			reply, refusal = g.forward(r)
		}
		if refusal != nil {
			reply, _ = json.Marshal(server.ApiResponse{Type: replyType, Error: refusal}) // only strings and numbers
		}
		return reply
	}
	return nil
}

func (g *consumerGate) forward(r consumerRequest) ([]byte, *server.ApiError) {
	ctx, cancel := context.WithTimeout(g.running, gateTimeout)
	defer cancel()
	shared, err := g.listShared(ctx)
	if err != nil {
		return nil, unavailable(r.consumer, err)
	}
	switch {
	case slices.Contains(shared, r.consumer):
	case r.verb != "CREATE":
		return nil, server.NewJSConsumerNotFoundError()
	case len(shared) >= maxSharedConsumers:
		idle, err := g.deleteIdle(ctx)
		if err != nil {
			return nil, unavailable(r.consumer, err)
		}
		if idle == "" {
			return nil, &server.ApiError{Code: http.StatusBadRequest, ErrCode: uint16(server.JSMaximumConsumersLimitErr),
				Description: fmt.Sprintf("consumer %s: the auditors already have %d consumers, which is the limit; to delete one, run: nats consumer rm %s",
					r.consumer, maxSharedConsumers, wire.FeedStream)}
		}
		shared = append(slices.DeleteFunc(shared, func(name string) bool { return name == idle }), r.consumer)
	default:
		shared = append(shared, r.consumer)
	}
	if err := g.setRoutes(shared); err != nil {
		return nil, unavailable(r.consumer, err)
	}
	g.routed[r.consumer] = g.now()
	reply, err := g.js.Conn().RequestWithContext(ctx, consumerAPI+r.verb+"."+wire.FeedStream+"."+r.consumer, r.body)
	if err != nil {
		return nil, unavailable(r.consumer, err)
	}
	return reply.Data, nil
}

// deleteIdle deletes the disposable shared consumer that has been idle longest, and returns its
// name. It returns "" if none has been idle for [minSharedIdle]. A reader that returns, even during
// the deletion, gets an error for its pull.
func (g *consumerGate) deleteIdle(ctx context.Context) (idle string, _ error) {
	feed, err := g.js.Stream(ctx, wire.FeedStream)
	if err != nil {
		return "", err
	}
	oldest, consumers := g.now().Add(-minSharedIdle), feed.ListConsumers(ctx)
	for c := range consumers.Info() {
		changed, isShared := g.routed[c.Name]
		if last := lastActivity(c, changed); isShared && isDisposable(c) && last.Before(oldest) {
			idle, oldest = c.Name, last
		}
	}
	if err := consumers.Err(); err != nil || idle == "" {
		return "", err
	}
	if err := feed.DeleteConsumer(ctx, idle); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return "", err
	}
	g.log.Debug("deleted an idle shared consumer to make room for another", "consumer", idle)
	return idle, nil
}

func unavailable(consumer string, err error) *server.ApiError {
	return &server.ApiError{Code: http.StatusServiceUnavailable, ErrCode: uint16(server.JSStreamGeneralErrorF),
		Description: fmt.Sprintf("consumer %s: the stream %s is not responding: %v; try again", consumer, wire.FeedStream, err)}
}

// listShared returns the names of the shared consumers. A missing feed has none.
func (g *consumerGate) listShared(ctx context.Context) (shared []string, _ error) {
	feed, err := g.js.Stream(ctx, wire.FeedStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	names := feed.ConsumerNames(ctx)
	for name := range names.Name() {
		if checkSharedName(name) == nil {
			shared = append(shared, name)
		}
	}
	return shared, names.Err()
}

func (g *consumerGate) routeExisting(ctx context.Context) error {
	shared, err := g.listShared(ctx)
	if err != nil {
		return err
	}
	return g.setRoutes(shared)
}

// setRoutes gives routes to the named consumers, and to no others.
func (g *consumerGate) setRoutes(shared []string) (err error) {
	for name := range g.routed {
		if !slices.Contains(shared, name) {
			delete(g.routed, name)
			for _, subject := range pullSubjects(name) {
				g.accounts.routes.RemoveMapping(relayPrefix + subject)
			}
		}
	}
	for _, name := range shared {
		if _, ok := g.routed[name]; !ok {
			g.routed[name] = g.now()
			for _, subject := range pullSubjects(name) {
				err = errors.Join(err, g.accounts.routes.AddMapping(relayPrefix+subject, subject))
			}
		}
	}
	return err
}
