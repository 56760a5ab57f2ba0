package natsserver

import (
	"fmt"
	"reflect"
	"slices"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// This file removes messages from the disk a block at a time. The API can only erase one message, for
// which the server rewrites its whole block.

// maxStoredPerDropped bounds the cost of [Server.DropOldestBlocks]. The server then rewrites the
// stream's index, which has about 100 bytes for each stored message.
const maxStoredPerDropped = 20

// DropOldestBlocks deletes the files of a stream's oldest blocks, as long as all of their messages
// are in the range from `first` through `last`. That erases the messages without rewriting a block
// for each. It returns the sequence number before which all messages are gone, or zero if it has
// deleted nothing. The stream must not have consumers.
func (s *Server) DropOldestBlocks(stream string, first, last uint64) (before uint64, _ error) {
	store, err := findStore(s, stream)
	if err != nil {
		return 0, err
	}
	blocks, err := listBlocks(store)
	blocks = slices.DeleteFunc(blocks, func(b block) bool { return b.messages == 0 })
	if err != nil || len(blocks) == 0 || blocks[0].first < first {
		return 0, err
	}
	var stored, dropped uint64
	for _, b := range blocks {
		if b.first <= last+1 {
			before, dropped = b.first, stored
		}
		stored += b.messages
	}
	if dropped*maxStoredPerDropped < stored {
		return 0, nil
	}
	// A block begins at `before`, so the server leaves no deleted message in a file.
	if _, err := store.Compact(before); err != nil {
		return 0, fmt.Errorf("delete the oldest blocks of %s: %w", stream, err)
	}
	return before, nil
}

// OpenBlock returns the first sequence number of the block that a stream may still append to.
func (s *Server) OpenBlock(stream string) (first uint64, _ error) {
	store, err := findStore(s, stream)
	if err != nil {
		return 0, err
	}
	err = errNoFileStoreSettings
	withLockedField(store, "lmb", reflect.Pointer, func(open reflect.Value) {
		if seq := findField(open, "first", "seq"); seq.CanUint() {
			first, err = seq.Uint(), nil
		}
	})
	return first, err
}

// CompactBlocks rewrites each closed block of a stream whose file may still have a deleted message. After
// a start, that is every block with a gap, so it also completes an erasure that a crash has interrupted.
func (s *Server) CompactBlocks(stream string) error {
	store, err := findStore(s, stream)
	if err != nil {
		return err
	}
	blocks, err := listBlocks(store)
	for _, b := range blocks {
		if err == nil && b.hasGap && !b.isCompact {
			err = b.compact(store, false)
		}
	}
	return err
}

// compact rewrites a block without its deleted messages, under the locks that the server holds for that.
// The server never compacts the block to which it appends, so that one is skipped or first gets a successor.
func (b block) compact(store server.StreamStore, mayClose bool) error {
	err := errNoFileStoreSettings
	withLockedField(store, "lmb", reflect.Pointer, func(open reflect.Value) {
		if open.Equal(b.pointer) && !mayClose {
			err = nil
			return
		}
		if open.Equal(b.pointer) {
			if _, failed := beginBlock(reflect.ValueOf(store).UnsafePointer()); failed != nil {
				err = failed
				return
			}
		}
		withLockedField(b.pointer.Interface(), "closed", reflect.Bool, func(isRemoved reflect.Value) {
			err = nil
			if !isRemoved.Bool() {
				err = compactBlock(b.pointer.UnsafePointer())
			}
		})
	})
	return err
}

// beginBlock makes a store append to a new block. The store must be locked.
//
//go:linkname beginBlock github.com/nats-io/nats-server/v2/server.(*fileStore).newMsgBlockForWrite
func beginBlock(store unsafe.Pointer) (block unsafe.Pointer, _ error)

// compactBlock replaces a block's file with one that lacks its deleted messages.
//
//go:linkname compactBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).compact
func compactBlock(block unsafe.Pointer) error

// A block is one of a stream's files.
type block struct {
	pointer   reflect.Value
	file      string
	first     uint64 // sequence number
	messages  uint64
	hasGap    bool // a message may have been deleted from it
	isCompact bool // nothing has been deleted since this process compacted it
}

// listBlocks returns the blocks, oldest first.
func listBlocks(store server.StreamStore) (blocks []block, _ error) {
	isReadable := true
	found := withLockedField(store, "blks", reflect.Slice, func(all reflect.Value) {
		var previous uint64
		for _, b := range all.Seq2() {
			read := func(path ...string) uint64 {
				v := findField(b, path...)
				if !v.CanUint() {
					isReadable = false
					return 0
				}
				return v.Uint()
			}
			pointer := reflect.ValueOf(b.Interface()) // b is an element of a slice that the server changes
			file, last, messages := findField(b, "mfn"), read("last", "seq"), read("msgs")
			isReadable = isReadable && file.Kind() == reflect.String
			blocks = append(blocks, block{pointer, file.String(), read("first", "seq"), messages,
				messages == 0 || last-previous != messages, read("cbytes") == read("bytes")})
			if messages > 0 {
				previous = last
			}
		}
	})
	if !found || !isReadable || len(blocks) == 0 { // a store always has its open block
		return nil, errNoFileStoreSettings
	}
	return blocks, nil
}

// findField follows a path of field names, and returns the zero value if one is missing.
func findField(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		v = reflect.Indirect(v)
		if v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	return v
}
