// Package testkit has the fixtures that tests share: a [Service] that records what was really sent,
// a [Proxy] that injects network faults, [NATS] servers, and the built programs. Each fixture
// listens on 127.0.0.1 and stops when its test ends.
//
// The package imports no part of the product, so it causes no import cycle. The tests of
// events/client must not use it, because users of the client would then download nats-server.
package testkit
