package main

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	connectTimeout       = 5 * time.Second // for each address, unless the URL has connect_timeout
	primaryCheckInterval = 5 * time.Second
)

var errFailover = errors.New("the database has restarted or failed over; reconnecting")

// parseConfig makes a connection skip the servers that are read-only or do not reply (invariant O10).
func parseConfig(url string) (*pgx.ConnConfig, error) {
	pooled, err := pgxpool.ParseConfig(url) // it accepts the pool_ parameters of an application's URL
	if err != nil {
		return nil, err
	}
	config := pooled.ConnConfig
	config.DefaultQueryExecMode = pgx.QueryExecModeExec // no named statements (invariant O9)
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	return config, nil
}

// withPrimary calls use with a new connection, and cancels it once the URL leads to another writable
// server. A timeout could not tell a lost server from a long statement.
func withPrimary(ctx context.Context, config *pgx.ConnConfig, use func(context.Context, *pgx.Conn) error) error {
	conn, started, err := connect(ctx, config)
	if err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer conn.Close(ctx) //nolint:errcheck // the connection has already failed
	watching.Go(func() {
		awaitOtherPrimary(ctx, config, started)
		cancel(errFailover)
	})
	err = use(ctx, conn)
	return cmp.Or(context.Cause(ctx), err)
}

// awaitOtherPrimary returns when the writable server has another start time, or ctx is canceled.
func awaitOtherPrimary(ctx context.Context, config *pgx.ConnConfig, own time.Time) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(primaryCheckInterval):
		}
		conn, started, err := connect(ctx, config)
		if err != nil {
			continue
		}
		_ = conn.Close(ctx) // nothing was written
		if !started.Equal(own) {
			return
		}
	}
}

// connect returns a connection to a writable server, and the start time that identifies the server.
func connect(ctx context.Context, config *pgx.ConnConfig) (conn *pgx.Conn, started time.Time, err error) {
	if conn, err = pgx.ConnectConfig(ctx, config); err != nil {
		return nil, started, err
	}
	ctx, cancel := context.WithTimeout(ctx, config.ConnectTimeout)
	defer cancel()
	if err := conn.QueryRow(ctx, `select pg_postmaster_start_time()`).Scan(&started); err != nil {
		return nil, started, errors.Join(err, conn.Close(ctx))
	}
	return conn, started, nil
}
