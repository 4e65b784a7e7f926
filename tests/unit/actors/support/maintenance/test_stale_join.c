/* When --join counts as stale, which list is suggested, and how the maintenance actor reports it. */
#include <native.pb-c.h>
#include <stdlib.h>
#include <string.h>

#include "actors/support/maintenance/maintenance.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/peer/join_messages.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

enum { MEMBERS_MAX = 6, OWN_HASH = 7, INTERVAL_US = 10000000 };

#define THREE "https://a:2380,https://b:2380,https://c:2380"

typedef struct {
    join_list_t list;
    Quoral__Configuration configuration;
    Quoral__ConfigurationMember members[MEMBERS_MAX];
    Quoral__ConfigurationMember *pointers[MEMBERS_MAX];
    char *urls[MEMBERS_MAX];
    char names[MEMBERS_MAX][3];
    core_test_t test;
    metrics_t metrics[ACTOR_COUNT];
} rig_t;

/* Each word of `members` is a role and an address. The roles are F for a founder, V for another voter, R for a replica,
 * N for one with --replica, and S for a voter without --join. The members are m1, m2 and so on, with the same IDs. */
static rig_t *new_rig(const char *founders, uint32_t target, const char *members)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    assert_null(urls_parse(&rig->list.founders, founders));
    rig->list.hash = OWN_HASH;
    quoral__configuration__init(&rig->configuration);
    rig->configuration.voters = target;
    rig->configuration.members = rig->pointers;
    for (const char *word = members; *word; word += strspn(word, " ")) {
        size_t i = rig->configuration.n_members++;
        int len = (int)strcspn(word, " ");
        Quoral__ConfigurationMember *member = rig->pointers[i] = &rig->members[i];
        quoral__configuration_member__init(member);
        rig->urls[i] = xasprintf("http://%.*s%s", len - 1, word + 1,
                                 memchr(word, ':', (size_t)len) ? "" : ":2380");
        rig->names[i][0] = 'm';
        rig->names[i][1] = (char)('1' + i);
        member->id = i + 1;
        member->name = rig->names[i];
        member->peer_urls = &rig->urls[i];
        member->n_peer_urls = 1;
        member->is_managed = *word != 'S';
        member->is_founder = *word == 'F';
        member->learner = *word == 'R' || *word == 'N';
        member->never_votes = *word == 'N';
        word += len;
    }
    return rig;
}

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

/* Starts the actor as m1, on a store that has the configuration. */
static void start(rig_t *rig)
{
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    bytes_t *encoded = join_message_encode(&rig->configuration.base);
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, bytes_slice(encoded)), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    bytes_unref(&encoded);
    maintenance_cfg_t cfg = {.member_id = 1, .all_metrics = rig->metrics, .join = rig->list};
    rig->test = core_test_new(ACTOR_MAINTENANCE, &maintenance_ops,
                              maintenance_new(&cfg, &rig->metrics[ACTOR_MAINTENANCE]));
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_new(kv, close_store);
    core_test_send(&rig->test, ACTOR_APPLIER, &msg);
}

static void end(rig_t *rig)
{
    core_test_end(&rig->test);
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        free(rig->urls[i]);
    }
    urls_deinit(&rig->list.founders);
    free(rig);
}

static void send_from_peer(rig_t *rig, uint64_t member, peer_kind_t kind, bytes_t *text)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = peer_msg_new(kind, 0)};
    msg->u.peer.content->u.overview.text = text;
    core_test_send(&rig->test, ACTOR_PEER, &msg);
}

static Quoral__MemberOverview *fetch_overview(rig_t *rig)
{
    start(rig);
    send_from_peer(rig, 2, PEER_OVERVIEW_ASK, NULL);
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    slice_t text = bytes_slice(msg->u.peer.content->u.overview.text);
    Quoral__MemberOverview *own = quoral__member_overview__unpack(NULL, text.len, text.data);
    msg_free(&msg);
    return own;
}

/* Runs the actor, expects this kind of problem in its overview or "" for none, and frees the rig. */
static void expect(rig_t *rig, const char *kind, const char *setting)
{
    Quoral__MemberOverview *own = fetch_overview(rig);
    assert_int_equal(own->n_problems, *kind ? 2 : 1); /* the last is the leader's absence */
    assert_string_equal(own->problems[0]->kind, kind);
    assert_string_equal(own->problems[0]->setting, setting);
    assert_non_null(strstr(own->problems[0]->remedy, setting));
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

TEST(the_overview_has_the_hash_of_the_list_and_the_newest_history)
{
    rig_t *rig = new_rig(THREE, 3, "Fa Fb Fc");
    rig->configuration.history = (uint64_t[]){1, 0xabc};
    rig->configuration.n_history = 2;
    Quoral__MemberOverview *own = fetch_overview(rig);
    assert_int_equal(own->join_hash, OWN_HASH);
    assert_string_equal(own->history, "abc");
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

TEST(a_list_of_members_is_up_to_date)
{
    expect(new_rig(THREE, 3, "Fa FB Fc"), "", "");
    expect(new_rig(THREE, 5, "Fa Fb Fc Vd Ve Nf"), "", "");
    expect(new_rig(THREE, 3, "Fa Vb Rc"), "", "");
    expect(new_rig("https://a:2380", 1, "Fa Rb Rc"), "", "");
}

TEST(founders_may_advertise_other_addresses_than_the_list_has)
{
    expect(new_rig(THREE, 3, "F10.0.0.1 F10.0.0.2 Fc"), "", "");
    expect(new_rig(THREE, 3, "F10.0.0.1 S10.0.0.2 S10.0.0.3"), "", "");
    expect(new_rig(THREE, 0, "Sd"), "", "");
}

TEST(one_founder_is_too_few_for_several_voters)
{
    const char *one = "https://a:2380";
    expect(new_rig(one, 3, "Fa Vc Vb Rd"), "join-one-founder", "join: a,b,c");
    expect(new_rig(one, 3, "Fa Nb Rc Rd Re"), "join-one-founder", "join: a,c,d");
    expect(new_rig(one, 3, "Fa Nb"), "join-one-founder", "");
}

TEST(an_entry_that_is_no_member_is_stale)
{
    expect(new_rig(THREE, 3, "Fa Fb Rd"), "join-not-a-member", "join: a,b,d");
    expect(new_rig(THREE, 3, "Vd Ve Vf"), "join-not-a-member", "join: d,e,f");
    expect(new_rig(THREE, 3, "F10.0.0.1 F10.0.0.2 Vd"), "join-not-a-member",
           "join: 10.0.0.1,10.0.0.2,d");
    expect(new_rig(THREE, 5, "Fa Fb Vd Ve Vf"), "join-not-a-member", "join: a,b,d");
    expect(new_rig(THREE, 1, "Fa Rb"), "join-not-a-member", "join: a");
}

TEST(a_recovering_cluster_awaits_its_founders_unless_one_was_removed)
{
    expect(new_rig(THREE, 3, "Fa"), "", "");
    expect(new_rig(THREE, 3, "Vd Rb"), "", "");
    expect(new_rig(THREE, 3, "Fa Fb Nd"), "", "");
    rig_t *rig = new_rig(THREE, 3, "Fa Fb");
    rig->configuration.removed_names = (char *[]){rig->names[2]};
    rig->configuration.n_removed_names = 1;
    expect(rig, "join-not-a-member", "join: a,b");
}

TEST(a_member_that_replays_older_configurations_reports_nothing)
{
    rig_t *rig = new_rig(THREE, 3, "Fd Ve Vf");
    rig->members[0].id = MEMBERS_MAX;
    expect(rig, "", "");
}

TEST(one_name_for_all_founders_needs_only_the_right_number)
{
    rig_t *rig = new_rig("https://all:2380", 5, "Fa Vb Vc");
    rig->list.expected = 3;
    expect(rig, "", "");
    rig = new_rig("https://all:2380", 3, "Fa Fb Fc");
    rig->list.expected = 1;
    expect(rig, "join-one-founder", "bootstrap-expect: 3");
}

TEST(the_suggested_list_keeps_names_and_ports_and_repeats_no_address)
{
    rig_t *rig = new_rig("https://a:1", 3, "Fa:1 V[::1]:2 Ra:1 R[::2]:2380");
    rig->list.has_names = true;
    expect(rig, "join-one-founder", "join: m1=a:1,m2=[::1]:2,m4=::2");
}

/* Lets an interval pass, in which m3 is asked for its list and answers. Returns the metric from before the answer. */
static uint64_t measure(rig_t *rig, uint64_t hash)
{
    rig->test.now_us += INTERVAL_US;
    core_test_flush(&rig->test);
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    assert_int_equal(msg->u.peer.member, 3);
    assert_int_equal(msg->u.peer.content->kind, PEER_OVERVIEW_ASK);
    msg_free(&msg);
    buf_t report = {0};
    buf_field_u64(&report, PB_NATIVE_MEMBER_OVERVIEW_JOIN_HASH, hash);
    send_from_peer(rig, 3, PEER_OVERVIEW, buf_bytes(&report));
    buf_deinit(&report);
    return metrics_get(&rig->metrics[ACTOR_MAINTENANCE], METRIC_JOIN_STALE);
}

TEST(a_founder_of_another_list_does_not_stand_for_an_entry)
{
    rig_t *rig = new_rig(THREE, 3, "Fa Fb Fd");
    start(rig);
    assert_int_equal(measure(rig, 0), 0); /* as from a version before 0.17.0 */
    assert_int_equal(measure(rig, OWN_HASH + 1), 0);
    assert_int_equal(measure(rig, OWN_HASH), 1);
    assert_int_equal(measure(rig, OWN_HASH), 0);
    end(rig);
}
