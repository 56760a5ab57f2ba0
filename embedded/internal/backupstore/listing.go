package backupstore

import "context"

// CheckListing is like [Store.CheckComplete], but also finds a hole in the log without reading it. A
// directory has no such listing.
func CheckListing(ctx context.Context, s Store) error {
	if err := s.CheckComplete(ctx); err != nil {
		return err
	}
	if o, isBucket := s.(objects); isBucket {
		return o.checkNoHole(ctx)
	}
	return nil
}

// checkNoHole lists the objects again if it finds a hole, because a listing of several pages can miss
// an object that is merged in the meantime.
func (s objects) checkNoHole(ctx context.Context) error {
	end, err := s.End(ctx)
	if err != nil {
		return err
	}
	var last uint64 // the entries up to this one have been listed
	for range maxRelistings {
		all, err := s.listLog(ctx, end.Generation, 0)
		if err != nil {
			return err
		}
		last = lastBeforeHole(all, last)
		if last >= end.Seq {
			return nil
		}
	}
	return s.missingError(last + 1)
}

// lastBeforeHole returns the end of the consecutive entries that the objects have after entry `last`.
func lastBeforeHole(all []logObject, last uint64) uint64 {
	needed, _ := splitCovered(all)
	for _, o := range needed {
		if o.first <= last+1 {
			last = max(last, o.Seq)
		}
	}
	return last
}
