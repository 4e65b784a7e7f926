/* load_texts: the texts of the Load page, in English and Chinese. texts.js includes them. */

export const LOAD_TEXTS = {
    'load-window': ['whole cluster, last {0} s', '整个集群，最近 {0} 秒'],
    'load-root-only': ['You need the root role to view the load, because it shows the keys of all users.',
        '负载页面会显示所有用户的键，因此只有拥有 root 角色的用户才能查看。'],
    'load-missing': ['The load of this member is not included: {0}', '未包含此成员的负载：{0}'],
    'load-idle': ['No client has sent a request recently.', '最近没有客户端发送请求。'],
    'load-more': ['Show more', '显示更多'],
    'load-fewer': ['Show fewer', '收起'],

    /* tables */
    'load-users': ['Users', '用户'],
    'load-hosts': ['Hosts', '主机'],
    'load-clients': ['Connections', '连接'],
    'load-prefixes': ['Prefixes', '前缀'],
    'load-keys': ['Hottest keys', '热点键'],
    'load-sizes': ['Largest prefixes', '占用空间最多的前缀'],

    /* columns */
    'load-share': ['Share', '占比'],
    'load-cause': ['Main sources', '主要来源'],
    'load-size': ['Estimated size, with history', '估计大小（含历史版本）'],
    'rate-time_us': ['Work time/s', '处理时间/秒'],
    'rate-requests': ['Requests/s', '请求/秒'],
    'rate-read_bytes': ['Read/s', '读取/秒'],
    'rate-written_bytes': ['Written/s', '写入/秒'],
    'rate-watch_events': ['Watch events/s', '监听事件/秒'],

    /* sorting */
    'load-sort': ['Sort by', '排序方式'],
    'sort-time_us': ['Time', '时间'],
    'sort-requests': ['Requests', '请求'],
    'sort-read_bytes': ['Read', '读取'],
    'sort-written_bytes': ['Written', '写入'],
    'sort-watch_events': ['Events', '事件'],
};
