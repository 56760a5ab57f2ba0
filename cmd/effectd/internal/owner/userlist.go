package owner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// userCheckTimeout limits the comparison of a local user list with the log, because the list is
// needed even while the servers are down.
const userCheckTimeout = 20 * time.Second

// A userList holds the users of a ledger, as one of its nodes sees them.
type userList struct {
	// users are those in the local file, unless the file is missing or the log has superseded it.
	users []events.User
	// logged are those in the log. It is nil if no other node can have changed them.
	logged []events.User
	// unchecked is the reason why the file could not be compared with the log.
	unchecked error
}

// readUserList returns the current users, which another node may have changed. It fails if a joined
// node has no list and cannot read the log.
func readUserList(e *cli.Env, h *home.Home, server connect.Server) (list userList, err error) {
	if list.users, err = h.Users(); err != nil {
		return list, err
	}
	_, isExternal := connect.ExternalNode(h)
	if len(list.users) == 0 && h.Joined() {
		access, err := readLoggedUsers(e.Ctx, h, server)
		if errors.Is(err, connect.ErrNotRunning) {
			return list, clierr.Hint(fmt.Errorf("%s: %w", h.Dir(), home.ErrNotFetched), "start the node, or copy them from the log with the "+
				"ledger's key: effectd policy fetch --nats URL --nkey FILE")
		}
		return userList{users: access.Users, logged: access.Users}, err
	}
	if !isExternal && !isOnExternalServer(h) {
		return list, nil
	}
	basis, err := h.Basis()
	if err != nil {
		return list, err
	}
	ctx, cancel := context.WithTimeout(e.Ctx, userCheckTimeout)
	defer cancel()
	isUnedited := basis.Users.SHA256 == events.DigestOf(list.users)
	if isUnedited && isCurrentUsersRevision(ctx, h, basis.Users.Number) {
		return list, nil
	}
	access, err := readLoggedUsers(ctx, h, server)
	list.logged, list.unchecked = access.Users, err
	if isUnedited && basis.Users.Number < access.Revision {
		list.users = access.Users
		e.Note("Using the users in the log, because %s is outdated. To update the file, run: effectd policy fetch", h.UsersFile())
	}
	return list, nil
}

// isCurrentUsersRevision asks the ledger as an operator, which is much faster than a search of a long
// log. It returns false if that is not possible.
func isCurrentUsersRevision(ctx context.Context, h *home.Home, revision int64) bool {
	l, err := connect.Target{Data: h.Dir()}.Dial(events.RoleOperator)
	if err != nil {
		return false
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(ctx, userCheckTimeout/4)
	defer cancel()
	s, err := l.Status(ctx)
	return err == nil && s.Trusted && s.UsersRevision == revision
}

func readLoggedUsers(ctx context.Context, h *home.Home, server connect.Server) (none events.AccessChanged, err error) {
	log, closeLog, err := server.OpenLog(ctx, h)
	if err != nil {
		return none, err
	}
	defer closeLog()
	last, err := log.Last(ctx)
	if err != nil {
		return none, err
	}
	var access *events.AccessChanged
	reader := replay.Reader{Read: func(from uint64, limit int) ([]events.Stored, error) { return log.Read(ctx, from, limit) }}
	err = reader.Backward(1, last, func(s *events.Stored) bool {
		for i := range s.Events {
			if d, ok := s.Events[i].Data.(events.AccessChanged); ok {
				access = &d
			}
		}
		return access == nil
	})
	if err != nil {
		return none, err
	}
	if access == nil {
		return none, errors.New("the log does not contain a user list")
	}
	return *access, nil
}
