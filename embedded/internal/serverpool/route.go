package serverpool

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// forgetAfter is how long a withdrawn address is remembered while the log is reachable.
const forgetAfter = 10 * time.Minute

// A route leads to a server. The URL has the name that its certificate must have.
type route struct {
	url     string
	address string // if set, it is dialed in preference to the URL's host
}

func routeOf(conn *nats.Conn) route { return route{conn.ConnectedUrl(), conn.ConnectedAddr()} }

// listGivenURLs returns the URLs with which a connection was opened.
func listGivenURLs(conn *nats.Conn) (urls []string) {
	discovered := conn.DiscoveredServers()
	for _, s := range conn.ServerPool() {
		if !slices.Contains(discovered, s.URL.Scheme+"://"+s.URL.Host) {
			urls = append(urls, s.URL.String())
		}
	}
	return urls
}

// rememberDiscovered records the servers that the ledger connection's server announces.
func (p *Pool) rememberDiscovered() {
	announced := p.ledger.conn.DiscoveredServers()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, text := range announced {
		p.discovered[newDiscoveredRoute(text, p.current.url)] = time.Now()
	}
}

// newDiscoveredRoute follows the NATS client, which verifies a server that is announced by its IP
// address under the host name of the announcing server.
func newDiscoveredRoute(announced, announcer string) route {
	to, err := url.Parse(announced)
	if err != nil {
		return route{url: announced}
	}
	from, err := url.Parse(announcer)
	if err != nil || net.ParseIP(to.Hostname()) == nil || net.ParseIP(from.Hostname()) != nil {
		return route{url: announced}
	}
	return route{url: announcer, address: to.Host}
}

func (p *Pool) forgetWithdrawn() {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.discovered, func(_ route, seen time.Time) bool { return time.Since(seen) > forgetAfter })
}

// listURLs returns the current URL and the given ones. The caller holds p.mu.
func (p *Pool) listURLs() []string {
	others := slices.DeleteFunc(slices.Clone(p.given), func(u string) bool { return u == p.current.url })
	return slices.Insert(others, 0, p.current.url)
}

// listRoutes returns all routes in the order of invariant S1. The current URL comes again at the
// end, because its host may have other addresses.
func (p *Pool) listRoutes() []route {
	p.mu.Lock()
	defer p.mu.Unlock()
	routes := []route{p.current}
	for _, u := range p.listURLs()[1:] {
		routes = append(routes, route{url: u})
	}
	routes = append(routes, slices.SortedFunc(maps.Keys(p.discovered), func(a, b route) int {
		return cmp.Or(cmp.Compare(a.url, b.url), cmp.Compare(a.address, b.address))
	})...)
	return append(routes, route{url: p.current.url})
}
