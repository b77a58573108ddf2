// Uses the keys under each prefix with the raw and the transactional client, and prints one line for each call.
// Arguments: PD, PD's transaction port, CA, certificate, key, prefixes.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func main() {
	ctx := context.Background()
	security := config.NewSecurity(os.Args[3], os.Args[4], os.Args[5], nil)
	config.UpdateGlobal(func(c *config.Config) { c.Security = security })
	raw := must(rawkv.NewClient(ctx, os.Args[1:2], security)).SetAtomicForCAS(true)
	client := must(txnkv.NewClient(os.Args[2:3]))
	for _, prefix := range os.Args[6:] {
		a, z := []byte(prefix+"a"), []byte(prefix+"z")
		report := func(call string, err error) { fmt.Printf("result %s %s %v\n", prefix, call, err) }
		report("put", raw.Put(ctx, a, a))
		report("get", errorOf(raw.Get(ctx, a)))
		report("batch-get", errorOf(raw.BatchGet(ctx, [][]byte{a, z})))
		report("checksum", errorOf(raw.Checksum(ctx, a, z)))
		_, _, err := raw.Scan(ctx, a, z, 10)
		report("scan", err)
		_, _, err = raw.CompareAndSwap(ctx, a, a, z)
		report("swap", err)
		report("delete-range", raw.DeleteRange(ctx, a, z))
		txn := must(client.Begin())
		report("txn-get", errorOf(txn.BatchGet(ctx, [][]byte{a, z})))
		report("txn-scan", errorOf(txn.Iter(a, z)))
		txn.Set(a, a)
		txn.Set(z, z)
		report("commit", txn.Commit(ctx))
		txn = must(client.Begin())
		txn.SetPessimistic(true)
		report("lock", txn.LockKeysWithWaitTime(ctx, 10000, a))
		txn.Rollback()
	}
}
