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
		needed, _ := splitCovered(all)
		for _, o := range needed {
			if o.first <= last+1 {
				last = max(last, o.Seq)
			}
		}
		if last >= end.Seq {
			return nil
		}
	}
	return s.missingError(last + 1)
}
