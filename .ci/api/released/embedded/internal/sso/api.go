package sso

import (
	context "context"
	home "github.com/effectd/effectd/embedded/home"
	events "github.com/effectd/effectd/events"
	url "net/url"
)

type Attempt struct {
	State string
	_     int
}

type Identity struct {
	Account events.Account
	Email   string
}

type Provider struct {
	_ []int
}

func (*Provider) Config() home.OIDCConfig { panic(0) }
func (*Provider) Begin(ctx context.Context, callback string, signedIn string) (Attempt, string, error) {
	panic(0)
}
func (*Provider) Finish(ctx context.Context, a Attempt, response url.Values) (Identity, error) {
	panic(0)
}
