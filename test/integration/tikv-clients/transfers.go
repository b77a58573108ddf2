// Transfers money between accounts with an unmodified client-go, until its standard input ends. The test builds it against
// several versions of that library, each with its api-*.go, and runs them on the same accounts.
// It prints its counts as one line of JSON, and exits with an error at the first wrong result or unexpected failure.
//
//	transfers NAME TRANSACTION_PORT MAIN_PORT
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap/zapcore"
)

const (
	accounts = 100
	total    = accounts * 1000
	pause    = 100 * time.Millisecond
)

var (
	ctx    = context.Background()
	name   string
	client *txnkv.Client
	mutex  sync.Mutex
	counts = map[string]int{}
)

func must(err error, what string) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %s: %+v\n", name, what, err)
		os.Exit(1)
	}
}

func count(what string) {
	mutex.Lock()
	defer mutex.Unlock()
	counts[what]++
}

func account(i int) string { return fmt.Sprintf("bank/%03d", i) }

func numberOf(value []byte) int {
	number, err := strconv.Atoi(string(value))
	must(err, "read a number")
	return number
}

func add(txn *txnkv.KVTxn, key string, amount int) {
	value, err := txn.Get(ctx, []byte(key))
	before := 0
	if !tikverr.IsErrNotFound(err) {
		must(err, "get "+key)
		before = numberOf(bytesOf(value))
	}
	must(txn.Set([]byte(key), []byte(strconv.Itoa(before+amount))), "set "+key)
}

// A transfer also counts itself beside the first account, so that the test can compare commits with acknowledgments.
func transfer(isAsync, isOnePhase bool) {
	from := rand.Intn(accounts)
	to := (from + 1 + rand.Intn(accounts-1)) % accounts
	if isOnePhase {
		to = (from + 1) % accounts
	}
	txn, err := client.Begin()
	must(err, "begin")
	txn.SetEnableAsyncCommit(isAsync)
	txn.SetEnable1PC(isOnePhase)
	var info struct {
		Mode string `json:"txn_commit_mode"`
	}
	txn.SetCommitCallback(func(text string, _ error) { must(json.Unmarshal([]byte(text), &info), "read the commit mode") })
	amount := 1 + rand.Intn(20)
	add(txn, account(from), -amount)
	add(txn, account(to), amount)
	add(txn, account(from)+"/count/"+name, 1)
	err = txn.Commit(ctx)
	if err != nil && (tikverr.IsErrWriteConflict(err) || strings.Contains(err.Error(), "TxnLockNotFound")) {
		count("conflicts")
		return
	}
	must(err, "commit")
	count(info.Mode)
}

// Reads all accounts at one timestamp in three ways.
func audit() {
	txn, err := client.Begin()
	must(err, "begin")
	defer txn.Rollback()
	keys := make([][]byte, accounts)
	for i := range keys {
		keys[i] = []byte(account(i))
	}
	values, err := txn.BatchGet(ctx, keys)
	must(err, "batch get")
	sum := 0
	for _, value := range values {
		sum += numberOf(bytesOf(value))
	}
	sums := []int{sum}
	for _, isReverse := range []bool{false, true} {
		sum = 0
		rows, err := txn.Iter([]byte("bank/"), []byte("bank0"))
		if isReverse {
			rows, err = reverseFrom(txn, []byte("bank0"))
		}
		for ; err == nil && rows.Valid() && strings.HasPrefix(string(rows.Key()), "bank/"); err = rows.Next() {
			if len(rows.Key()) == len(account(0)) {
				sum += numberOf(rows.Value())
			}
		}
		must(err, "scan")
		rows.Close()
		sums = append(sums, sum)
	}
	if sums[0] != total || sums[1] != total || sums[2] != total {
		must(fmt.Errorf("the sums at %d are %v", txn.StartTS(), sums), "audit")
	}
	count("audits")
}

// Raw keys lie between the accounts, so these calls reach the same regions.
func writeRaw(raw *rawkv.Client) {
	key := []byte(account(rand.Intn(accounts)) + "/raw/" + name)
	value := strconv.Itoa(rand.Int())
	must(raw.Put(ctx, key, []byte(value)), "raw put")
	found, err := raw.Get(ctx, key)
	must(err, "raw get")
	txn, err := client.Begin()
	must(err, "begin")
	defer txn.Rollback()
	seen, err := txn.Get(ctx, key)
	must(err, "get a raw key")
	if string(found) != value || string(bytesOf(seen)) != value {
		must(fmt.Errorf("wrote %s, and read %s and %s", value, found, bytesOf(seen)), "raw put")
	}
	count("raw")
}

func main() {
	name = os.Args[1]
	log.SetLevel(zapcore.FatalLevel)
	var err error
	client, err = txnkv.NewClient(strings.Split(os.Args[2], ","))
	must(err, "connect")
	raw, err := rawkv.NewClient(ctx, strings.Split(os.Args[3], ","), config.Security{})
	must(err, "connect the raw client")
	stop := make(chan struct{})
	var workers sync.WaitGroup
	repeat := func(pause time.Duration, work func()) {
		workers.Add(1)
		go func() {
			defer workers.Done()
			for {
				select {
				case <-stop:
					return
				case <-time.After(pause):
					work()
				}
			}
		}()
	}
	repeat(pause, func() { transfer(false, false) })
	repeat(pause, func() { transfer(true, false) })
	repeat(pause, func() { transfer(true, true) })
	repeat(5*pause, func() { writeRaw(raw) })
	repeat(10*pause, audit)
	fmt.Println("running")
	io.Copy(io.Discard, os.Stdin)
	close(stop)
	workers.Wait()
	audit()
	must(json.NewEncoder(os.Stdout).Encode(counts), "print")
}
