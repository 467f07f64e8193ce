<?php
// Usage: php wordpress.php FOLDER install | write TITLE TEXT | read
// The environment names the database. WordPress sends no mail and makes no HTTP request.
[, $folder, $command] = $argv;
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
    define($name, getenv($name));
}
define('DB_CHARSET', 'utf8mb4');
define('ABSPATH', "$folder/");
define('WP_CONTENT_DIR', getcwd());
define('WP_SITEURL', 'http://blog.invalid');
define('WP_INSTALLING', $command === 'install');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';
$_SERVER['HTTP_HOST'] = 'blog.invalid';

require ABSPATH . 'wp-includes/plugin.php';
// WP_HTTP_BLOCK_EXTERNAL allows requests to the site itself, which the installer makes.
add_filter('pre_http_request', fn() => new WP_Error('blocked', 'HTTP requests are disabled'));
add_filter('pre_wp_mail', fn() => false);
add_filter('wp_die_handler', fn() => fn($message) => throw new Exception(print_r($message, true)));
require ABSPATH . 'wp-settings.php';

$EZSQL_ERROR = [];
if ($command === 'install') {
    require ABSPATH . 'wp-admin/includes/upgrade.php';
    wp_install('Blog', 'admin', 'admin@blog.invalid', false);
    // The installer looks for each table before it creates it.
    $EZSQL_ERROR = array_filter($EZSQL_ERROR, fn($error) => !str_ends_with($error['error_str'], "doesn't exist"));
} elseif ($command === 'write') {
    $post = ['post_title' => $argv[3], 'post_content' => $argv[4], 'post_status' => 'publish', 'tags_input' => ['test']];
    wp_insert_post($post) or throw new Exception('the post was not saved');
} else {
    echo json_encode(array_column(get_posts(['numberposts' => -1, 'tag' => 'test']), 'post_content', 'post_title'));
}
if ($EZSQL_ERROR) { // WordPress continues after a statement has failed
    throw new Exception(print_r($EZSQL_ERROR, true));
}
