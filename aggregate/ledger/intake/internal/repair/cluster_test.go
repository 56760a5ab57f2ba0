//go:build system || soak

package repair

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// A cluster is three NATS servers in this process, with a replicated queue.
type cluster struct {
	*testing.T
	servers testkit.Cluster
	js      jetstream.JetStream
}

var queueConfig = jetstream.StreamConfig{Name: wire.RequestStream, Subjects: []string{wire.RequestPrefix + "*.*"}, Replicas: 3,
	Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew, MaxBytes: 32 << 10, MaxMsgSize: 1024,
	MaxMsgsPerSubject: 500, DiscardNewPerSubject: true, Duplicates: 100 * time.Millisecond, DenyPurge: true}

// neededSubjects are in the order in which a repair needs them. Each is also the name of a user who may
// not publish to it.
var neededSubjects = []string{"$JS.API.STREAM.UPDATE." + wire.RequestStream, "$JS.API.DIRECT.GET." + wire.RequestStream,
	"$JS.API.STREAM.CREATE." + savedStream, "$JS.API.STREAM.DELETE." + wire.RequestStream, "$JS.API.STREAM.CREATE." + wire.RequestStream}

func startCluster(t *testing.T) *cluster {
	o := &server.Options{SyncAlways: true, Users: []*server.User{{Username: "node"}}, NoAuthUser: "node"}
	for _, subject := range neededSubjects {
		o.Users = append(o.Users, &server.User{Username: subject, Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{subject}}}})
	}
	c := &cluster{T: t, servers: testkit.StartCluster(t, o)}
	c.js = c.connect()
	_, err := c.js.CreateStream(t.Context(), queueConfig)
	c.check(err)
	return c
}

func (c *cluster) connect(options ...nats.Option) jetstream.JetStream {
	conn, err := nats.Connect(c.servers.URLs(), append(options, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))...)
	c.check(err)
	c.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(30*time.Second))
	c.check(err)
	return js
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) await(what string, isTrue func() bool) {
	c.Helper()
	for end := time.Now().Add(2 * time.Minute); !isTrue(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			c.Fatalf("timed out, want %s", what)
		}
	}
}

// awaitLeaders waits until each running server knows the leader of each of its Raft groups. The queue
// can be in service earlier, but such a server answers API requests with an error.
func (c *cluster) awaitLeaders() {
	c.Helper()
	for _, s := range c.servers {
		c.await("a server that knows its leaders", func() bool { return !s.Running() || knowsLeaders(s.Server) })
	}
}

func knowsLeaders(s *server.Server) bool {
	for _, account := range []string{server.DEFAULT_SYSTEM_ACCOUNT, server.DEFAULT_GLOBAL_ACCOUNT} {
		for _, group := range (*s.Raftz(&server.RaftzOptions{AccountFilter: account}))[account] {
			if group.Leader == "" {
				return false
			}
		}
	}
	return true
}

// stopQueue publishes the request that stops the queue's replicas.
func (c *cluster) stopQueue() {
	c.check(c.js.Conn().PublishMsg(&nats.Msg{Subject: wire.RequestPrefix + "main.a", Header: nats.Header{jetstream.ExpectedLastMsgIDHeader: {"stale"}}}))
	c.await("a queue without a leader", func() bool {
		m, err := c.js.Conn().Request("$JS.API.STREAM.MSG.GET."+wire.RequestStream, []byte(`{"seq":1}`), 500*time.Millisecond)
		return err == nil && strings.Contains(string(m.Data), `"err_code":10008`)
	})
}

func (c *cluster) restartAll() {
	for i := range c.servers {
		c.servers[i].Stop()
	}
	for i := range c.servers {
		c.servers[i].Restart()
	}
	c.servers.AwaitMetaLeader(3)
}
