package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog/beside"
)

// This file finds out which NATS accounts the connections to external servers are in.

// A probe is repeated, because a subscription takes time to propagate to the other servers in a cluster.
const probeInterval, probeAttempts = 250 * time.Millisecond, 20

// ErrCrossAccountAPI is returned by [CheckPermissions], with a complete report, if a server has the
// configuration of a release before 0.11.0.
var ErrCrossAccountAPI = errors.New("the API is served in the log's account, so a request can get the reply to another request")

var errIsolated = errors.New("the user's requests do not reach the node")

// checkLayouts checks the accounts on each server that accepts a connection from here. The error names
// the servers whose imports are inactive, or else those that serve the API in the log's account.
func checkLayouts(ctx context.Context, conns *site.Connections, h *home.Home, users []events.User) error {
	urls := conns.Ledger.Servers()
	names, faults := make([]string, len(urls)), make([]error, len(urls))
	var probing sync.WaitGroup
	for i, url := range urls {
		probing.Go(func() { names[i], faults[i] = checkLayout(ctx, conns, url, h, users) })
	}
	probing.Wait()
	listServers := func(fault error) string {
		var found []string
		for i, name := range names {
			if errors.Is(faults[i], fault) {
				found = append(found, name)
			}
		}
		slices.Sort(found)
		return strings.Join(slices.Compact(found), ", ")
	}
	if servers := listServers(errIsolated); servers != "" {
		return fmt.Errorf("users' requests on NATS server %s do not reach the ledger's account: %w", servers, nats.ErrNoResponders)
	}
	if servers := listServers(ErrCrossAccountAPI); servers != "" {
		return fmt.Errorf("on NATS server %s, %w", servers, ErrCrossAccountAPI)
	}
	return nil
}

// checkLayout returns the name of one server, and its fault. Before nats-server 2.15.4, a reload that
// creates an account leaves its service imports inactive until the next one.
func checkLayout(ctx context.Context, conns *site.Connections, url string, h *home.Home, users []events.User) (name string, _ error) {
	answer, err := conns.DialAnswer(ctx, url, nats.NoReconnect())
	if err != nil {
		return "", err
	}
	defer answer.Close()
	name = answer.ConnectedServerName()
	if isBesideLog, err := isAnswerInLogAccount(ctx, conns, answer); !isBesideLog {
		return name, err
	}
	// That probe has crossed no import, so probe as the first user whom the server accepts.
	for _, u := range users[:min(len(users), maxCheckedUsers)] {
		key := h.SeedFile(u)
		if key == "" {
			continue
		}
		c, err := dialUser(conns, url, key, u)
		if errors.Is(err, nats.ErrAuthorization) {
			continue
		}
		if err != nil {
			break
		}
		_, err = isInAnswerAccount(ctx, c.Conn(), answer)
		c.Close()
		if errors.Is(err, errIsolated) {
			return name, err
		}
		break
	}
	return name, ErrCrossAccountAPI
}

// isInLogAccount reports whether a user's connection is in the account of the streams.
func isInLogAccount(ctx context.Context, conns *site.Connections, user *nats.Conn) (bool, error) {
	isBesideAnswer, err := isInAnswerAccount(ctx, user, conns.Replies)
	switch {
	case isBesideAnswer:
		return isAnswerInLogAccount(ctx, conns, conns.Replies)
	case !errors.Is(err, errIsolated):
		return false, err
	}
	// JetStream's reply to the ledger stays in that account.
	inbox, info := user.NewInbox(), beside.APIPrefix(jetstream.JetStreamOptions{Domain: conns.Settings.Domain})+"INFO"
	_, err = probe(ctx, user, inbox, conns.Ledger, &nats.Msg{Subject: info, Reply: inbox})
	return err == nil, err
}

func isInAnswerAccount(ctx context.Context, user, answer *nats.Conn) (bool, error) {
	return isSameAccount(ctx, user, answer, "$SRV.DOCTOR."+rand.Text())
}

func isAnswerInLogAccount(ctx context.Context, conns *site.Connections, answer *nats.Conn) (bool, error) {
	return isSameAccount(ctx, answer, conns.Ledger, natsserver.ProbeInbox+rand.Text())
}

// isSameAccount reports whether two connections belong to the same NATS account. The server rewrites
// a request's reply subject only when the request crosses accounts.
func isSameAccount(ctx context.Context, from, to *nats.Conn, subject string) (bool, error) {
	request := &nats.Msg{Subject: subject, Reply: from.NewInbox()}
	m, err := probe(ctx, to, subject, from, request)
	return err == nil && m.Reply == request.Reply, err
}

// probe publishes a request until the receiver gets a message on a subject. It returns errIsolated if
// none arrives.
func probe(ctx context.Context, receiver *nats.Conn, subject string, sender *nats.Conn, request *nats.Msg) (*nats.Msg, error) {
	sub, err := receiver.SubscribeSync(subject)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := receiver.FlushTimeout(client.Patience); err != nil {
		return nil, err
	}
	for range probeAttempts {
		if err := errors.Join(sender.PublishMsg(request), sender.FlushTimeout(client.Patience)); err != nil {
			return nil, err
		}
		m, err := sub.NextMsg(probeInterval)
		if err == nil {
			return m, nil
		}
		if !errors.Is(err, nats.ErrTimeout) || ctx.Err() != nil {
			return nil, fmt.Errorf("receive a request: %w", cmp.Or(ctx.Err(), err))
		}
	}
	return nil, errIsolated
}
