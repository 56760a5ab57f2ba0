package natsserver

import (
	"errors"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events/wire"
)

// forbiddenPrefix begins subjects that no connection may publish or subscribe to.
const forbiddenPrefix = "forbidden."

// newDispatchAccount returns the account of the embedded server's [Dispatch] service, and makes it
// the only source of messages to executors (invariant N11).
//
// The server applies an account's mappings to the replies that enter the account, but not to the
// streams that it imports. So the users' account diverts the executors' subjects, and imports the
// real requests. A separate account for executors would still let them address each other.
func newDispatchAccount(s *server.Server, users *server.Account) (*server.Account, error) {
	dispatch, err := s.RegisterAccount("EFFECTD_DISPATCH")
	if err != nil {
		return nil, err
	}
	requests, replies := wire.ExecPrefix+">", serviceInbox(Dispatch)+".>"
	return dispatch, errors.Join(
		// The first mapping that matches applies.
		users.AddMapping(wire.AuthorityPattern, wire.AuthoritySubject("$1", "$2")),
		users.AddMapping(requests, forbiddenPrefix+requests),
		dispatch.AddStreamExport(requests, []*server.Account{users}),
		users.AddStreamImport(dispatch, requests, ""),
		users.AddStreamExport(replies, []*server.Account{dispatch}),
		dispatch.AddStreamImport(users, replies, ""),
	)
}
