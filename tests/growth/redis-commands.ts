/**
 * Every Redis command by the growth that docs/sizing.md allows it. `;` ends a case and `&` joins the commands
 * of one, which leave the data as they found it.
 *
 * `h`, `l`, `s`, `z` and `x` are the collections that grow, `one` and `zone` have one member, and `k` is a string. `FIRST`,
 * `MID` and `LAST` are elements of the collections, and `INDEX` is that of the middle.
 */

/** Commands whose work is constant. They also run in a transaction, after a write to their collection. */
export const flat = `
  GET k; SET k 1; SETNX k 1; SETEX t 999 v; PSETEX t 999000 v; GETSET k 1; SET t v & GETDEL t; GETEX k PERSIST; MGET k none;
  MSET k 1 t 2; MSETNX k 1; APPEND t a; STRLEN k; GETRANGE k 0 1; SUBSTR k 0 1; SETRANGE t 0 a; LCS k k; INCR k; DECR k;
  INCRBY k 2; DECRBY k 2; INCRBYFLOAT k 1; SETBIT t 1 1; GETBIT t 1; BITCOUNT t; BITPOS t 1; BITOP NOT t k;
  BITFIELD t SET u8 0 1; BITFIELD_RO t GET u8 0; PFADD p a; PFCOUNT p; PFMERGE p p;
  HGET h MID; HMGET h MID; HSET h MID 1; HMSET h MID 1; HSETNX h MID 1; HINCRBY h MID 1; HINCRBYFLOAT h MID 1; HEXISTS h MID;
  HSTRLEN h MID; HLEN h; HDEL h MID & HSET h MID 1; HSCAN h 0;
  LLEN l; LINDEX l 1; LINDEX l -2; LRANGE l 0 9; LRANGE l -10 -1; LSET l -2 v; LPUSH l v & LPOP l; RPUSH l v & RPOP l;
  LPUSHX l v w & LPOP l 2; RPUSHX l v & LMPOP 1 l RIGHT; LPUSH l v & BLPOP l 1; RPUSH l v & BRPOP l 1;
  LPUSH l v & BLMPOP 1 1 l LEFT; LMOVE l l LEFT RIGHT & RPOPLPUSH l l; BLMOVE l l LEFT RIGHT 1 & BRPOPLPUSH l l 1;
  LPUSH l u & LPOS l u & LINSERT l AFTER u w & LREM l 1 w & RPUSH l w & LPOS l w RANK -1 & LTRIM l 1 -2;
  SISMEMBER s MID; SMISMEMBER s MID; SCARD s; SREM s MID & SADD s MID; SMOVE s one MID & SMOVE one s MID; SSCAN s 0;
  SINTER s one; SDIFF one s; SINTERSTORE d s one; SDIFFSTORE d one s; SUNIONSTORE d one one; SINTERCARD 2 s s LIMIT 2;
  ZINCRBY z 0 MID; ZSCORE z MID; ZMSCORE z MID; ZCARD z; ZSCAN z 0; ZREM z MID & ZADD z MID MID;
  ZRANK z FIRST; ZRANK z LAST; ZREVRANK z FIRST; ZREVRANK z LAST; ZCOUNT z -inf +inf; ZCOUNT z MID MID; ZCOUNT z (FIRST (LAST;
  ZLEXCOUNT z - +; ZLEXCOUNT z [MID [MID; ZRANGE z 0 9; ZRANGE z -10 -1; ZREVRANGE z 0 9; ZREVRANGE z -10 -1;
  ZRANGEBYSCORE z MID +inf LIMIT 2 2; ZREVRANGEBYSCORE z +inf -inf LIMIT 0 2; ZRANGEBYLEX z [MID + LIMIT 0 2;
  ZREVRANGEBYLEX z + - LIMIT 2 2; ZRANGESTORE d z -2 -1; ZINTER 2 z zone; ZDIFF 2 zone z; ZINTERCARD 2 z z LIMIT 2;
  ZINTERSTORE d 2 z zone; ZDIFFSTORE d 2 zone z; ZUNIONSTORE d 1 zone;
  ZADD z -9 v & ZPOPMIN z; ZADD z inf v & ZPOPMAX z; ZADD z -9 v & ZMPOP 1 z MIN; ZADD z -9 v & BZPOPMIN z 1;
  ZADD z inf v & BZPOPMAX z 1; ZADD z inf v & BZMPOP 1 1 z MAX; ZADD z -9 v & ZREMRANGEBYRANK z 0 0;
  ZADD z inf v & ZREMRANGEBYRANK z -1 -1; ZADD z -9 v & ZREMRANGEBYSCORE z -inf -9;
  ZREMRANGEBYSCORE z MID MID & ZADD z MID MID; ZREMRANGEBYLEX z [MID [MID & ZADD z MID MID;
  GEOADD z 13 38 v & GEOPOS z v & GEOHASH z v & GEODIST z v v & GEOSEARCH z FROMMEMBER v BYRADIUS 1 km &
    GEOSEARCHSTORE d z FROMMEMBER v BYRADIUS 1 km & GEORADIUS z 13 38 1 km & GEORADIUS_RO z 13 38 1 km &
    GEORADIUSBYMEMBER z v 1 km & GEORADIUSBYMEMBER_RO z v 1 km & ZREM z v;
  XADD x LAST-* f v; XLEN x; XRANGE x - + COUNT 2; XREVRANGE x + - COUNT 2; XREAD COUNT 2 STREAMS x MID; XINFO STREAM x;
  XREADGROUP GROUP g c COUNT 2 STREAMS x >; XREADGROUP GROUP g c COUNT 2 STREAMS x 0; XPENDING x g - + 2;
  XCLAIM x g c 0 MID; XAUTOCLAIM x g c 0 0 COUNT 2; XACK x g 1; XDEL x 1; XTRIM x MINID FIRST; XTRIM x MAXLEN 999999;
  XGROUP CREATE x new $ & XGROUP SETID x new 0 & XGROUP DESTROY x new;
  XGROUP CREATECONSUMER x g new & XGROUP DELCONSUMER x g new; XADD y 1 f v & XSETID y 2 & DEL y;
  SET t v & DEL t; SET t v & UNLINK t; EXISTS h; TYPE h; TOUCH h; RENAME h t & RENAMENX t h; COPY one d REPLACE;
  DUMP one; EXPIRE z 9999 & TTL z & PTTL z & EXPIRETIME z & PEXPIRETIME z & PERSIST z; PEXPIRE t 999000;
  EXPIREAT t 9999999999; PEXPIREAT t 9999999999000; SET t v & MOVE t 1 & SELECT 1 & DEL t & SELECT 0; SORT one; SORT_RO one;
  OBJECT ENCODING s; MEMORY USAGE h; MEMORY USAGE z; SCAN 0; DBSIZE;
  EVAL redis.call('ZINCRBY','z',1,'LAST')return(redis.call('ZREVRANK','z','LAST'))and(redis.call('ZADD','z',LAST,LAST)) 0;
  EVAL_RO return(redis.call('ZCOUNT','z',0,'inf')) 0; ORBIT.GETREV k; ORBIT.RANGE a z LIMIT 2`

/** Like `flat`, on average. */
export const random = `
  HRANDFIELD h; HRANDFIELD h -1; SRANDMEMBER s; SRANDMEMBER s 1; SPOP s & SADD s FIRST MID LAST; ZRANDMEMBER z; RANDOMKEY; INFO`

/** Like `flat`, but only outside transactions. */
export const flatAlone = `
  PING; ECHO a; HELLO 2; RESET; TIME; LOLWUT; ROLE; LASTSAVE; COMMAND COUNT; CLIENT LIST; CONFIG GET maxmemory; ACL WHOAMI;
  SLOWLOG LEN; LATENCY LATEST; MODULE LIST; MEMORY STATS; PUBLISH c m; SPUBLISH c m; PUBSUB CHANNELS; SUBSCRIBE c & UNSUBSCRIBE c;
  PSUBSCRIBE c & PUNSUBSCRIBE c; SSUBSCRIBE c & SUNSUBSCRIBE c; WATCH h & UNWATCH; MULTI & DISCARD; MULTI & EXEC; WAIT 0 0;
  SWAPDB 0 1 & SWAPDB 0 1; SELECT 1 & SET t v & FLUSHDB & SELECT 0; SAVE;
  SCRIPT LOAD return(1) & EVALSHA SHA 0 & EVALSHA_RO SHA 0; RESTORE t 0 DUMPED REPLACE;
  DEL t & ORBIT.SETIFREV t 0 v; ORBIT.TXN 0 2 GET k; 
  ORBIT.CONSISTENCY READ SESSION & ORBIT.TOKEN & RESET; FUNCTION LIST; REPLICAOF NO ONE;
  SLAVEOF NO ONE; PFDEBUG ENCODING p; WAITAOF 0 0 0;
  SET k 1 & ORBIT.AT REVISION ZRANGE z 0 0; SET k 1 & ORBIT.AT REVISION ZREVRANGE z 0 0; SET k 1 & ORBIT.AT REVISION HGET h MID;
  SET k 1 & ORBIT.AT REVISION ORBIT.RANGE a z LIMIT 1`

/** Flat with a rank index. On table backends they grow with their collection. */
export const ranked = `
  ZRANK z MID; ZCOUNT z -inf MID; ZRANGE z INDEX INDEX; ZRANGEBYSCORE z -inf +inf LIMIT INDEX 1; LINDEX l INDEX;
  XPENDING x g; XINFO GROUPS x; XINFO CONSUMERS x g; MEMORY USAGE x`

/** They grow with their collection. */
export const linear = `
  HGETALL h; HKEYS h; HVALS h; LRANGE l 0 -1; LPOS l none; SMEMBERS s; SUNION s one; ZUNION 2 z zone; XRANGE x - +`

/** Commands that no case runs, and why. */
export const notRun = {
  'read or replace the whole database': 'KEYS FLUSHALL BGSAVE BGREWRITEAOF ORBIT.BACKUP ORBIT.VERIFY',
  'end or take over the connection': 'QUIT SHUTDOWN MONITOR ORBIT.WATCH ORBIT.UNWATCH',
  'read no data and take long': 'PFSELFTEST',
  'need another configuration': 'AUTH DEBUG CLUSTER ASKING READONLY READWRITE',
}
