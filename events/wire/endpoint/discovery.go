package endpoint

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/effectd/effectd/events/wire"
)

// This file serves the NATS service protocol (ADR-32), which `nats micro` uses. It does not use
// [micro.AddService], which measures only until a handler returns. A verb's handler returns before
// the reply, because otherwise its requests would run one at a time.

// A meter counts the replies of one endpoint. It is safe for concurrent use.
type meter struct {
	mu    sync.Mutex
	stats micro.EndpointStats
}

// record counts a reply. The code is empty unless the reply is an error. Every user can read the
// statistics, so they never contain an error's message.
func (m *meter) record(elapsed time.Duration, code wire.Code) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stats.NumRequests++
	m.stats.ProcessingTime += elapsed
	if code != "" {
		m.stats.NumErrors++
		m.stats.LastError = fmt.Sprintf("%d:%s", code.Status(), code)
	}
}

func (m *meter) snapshot() *micro.EndpointStats {
	m.mu.Lock()
	stats := m.stats
	m.mu.Unlock()
	stats.AverageProcessingTime = stats.ProcessingTime / time.Duration(max(stats.NumRequests, 1))
	return &stats
}

// A listedEndpoint is a verb that discovery reports.
type listedEndpoint struct {
	meter        *meter
	subscription *nats.Subscription
}

// serveDiscovery subscribes to the subjects for all services, for this name and for this instance.
func (s *Service) serveDiscovery() error {
	replies := map[micro.Verb]func() any{micro.PingVerb: s.ping, micro.InfoVerb: s.info, micro.StatsVerb: s.stats}
	for verb, reply := range replies {
		for _, scope := range []string{"", "." + s.identity.Name, "." + s.identity.Name + "." + s.identity.ID} {
			_, err := s.subscribe(micro.APIPrefix+"."+verb.String()+scope, "", func(m *nats.Msg) {
				// The subject names no caller, and every user may read the reply.
				if !mayReplyTo(m.Reply, func(Caller) bool { return true }) {
					return
				}
				body, _ := json.Marshal(reply()) // these types always encode
				_ = m.Respond(body)              // the caller times out
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Service) ping() any {
	return micro.Ping{ServiceIdentity: s.identity, Type: micro.PingResponseType}
}

func (s *Service) info() any {
	s.mu.Lock()
	defer s.mu.Unlock()
	info := micro.Info{ServiceIdentity: s.identity, Type: micro.InfoResponseType,
		Description: "A gateway for actions that cannot be undone", Endpoints: []micro.EndpointInfo{}}
	for _, e := range s.listed {
		stats := e.meter.snapshot()
		info.Endpoints = append(info.Endpoints, micro.EndpointInfo{Name: stats.Name, Subject: stats.Subject, QueueGroup: stats.QueueGroup})
	}
	return info
}

func (s *Service) stats() any {
	s.mu.Lock()
	listed, inFlight := s.listed, s.count
	s.mu.Unlock()
	all := micro.Stats{ServiceIdentity: s.identity, Type: micro.StatsResponseType, Started: s.started, Endpoints: []*micro.EndpointStats{}}
	for _, e := range listed {
		stats := e.meter.snapshot()
		stats.Data = fmt.Appendf(nil, `{"refused":%d,"service_in_flight":%d}`, stats.NumErrors, inFlight)
		// The connection drops the requests of a slow consumer, which get no reply.
		if dropped, err := e.subscription.Dropped(); err == nil {
			stats.NumErrors += dropped
		}
		all.Endpoints = append(all.Endpoints, stats)
	}
	return all
}

//nolint:forbidigo // The clock only measures for the statistics.
func now() time.Time { return time.Now() }
